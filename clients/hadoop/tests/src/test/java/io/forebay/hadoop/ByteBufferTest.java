package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.EOFException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Random;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.Test;

/** Reads into heap buffers and direct ones. */
class ByteBufferTest {
  private final FileSystem fs;
  private final Path directory = Claims.unique();
  private final Path file = new Path(directory, "file");

  ByteBufferTest() throws IOException {
    fs = Claims.open("directory");
  }

  @Test
  void bufferAndArrayReadsShareOnePosition() throws IOException {
    Claims.write(fs, file, "0123456");
    for (ByteBuffer buffer : List.of(ByteBuffer.allocate(9), ByteBuffer.allocateDirect(9))) {
      FSDataInputStream in = fs.open(file, 4);
      try (in) {
        assertTrue(in.hasCapability("in:readbytebuffer"));
        assertFalse(in.hasCapability("in:unbuffer"));
        assertEquals('0', in.read());
        assertEquals(2, in.read(buffer.limit(2)));
        assertEquals(0, in.read(buffer));
        assertEquals('3', in.read());
        assertEquals(3, in.read(buffer.limit(9)));
        assertEquals(-1, in.read(buffer));
        assertEquals(7, in.getPos());
        assertEquals(ByteBuffer.wrap("12456".getBytes()), buffer.flip());
      }
      assertThrows(IOException.class, () -> in.read(buffer));
      assertThrows(IOException.class, () -> in.read(0, buffer));
    }
  }

  @Test
  void positionedReadsLeaveThePosition() throws IOException {
    int size = 3 << 20;
    byte[] bytes = new byte[size];
    new Random(1).nextBytes(bytes);
    try (FSDataOutputStream out = fs.create(file)) {
      out.write(bytes);
    }
    for (ByteBuffer buffer : List.of(ByteBuffer.allocate(size), ByteBuffer.allocateDirect(size))) {
      try (FSDataInputStream in = fs.open(file)) {
        assertTrue(in.hasCapability("in:preadbytebuffer"));
        in.readFully(5, buffer.position(7));
        assertEquals(ByteBuffer.wrap(bytes, 5, size - 7), buffer.flip().position(7));
        assertEquals(-1, in.read(size, buffer));
        assertThrows(EOFException.class, () -> in.read(-1, buffer));
        assertThrows(EOFException.class, () -> in.readFully(size - 1, buffer));
        assertEquals(0, in.getPos());
      }
    }
  }
}
