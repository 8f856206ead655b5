package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.nio.channels.ClosedByInterruptException;
import java.nio.file.Files;
import java.util.List;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Spark kills a task by interrupting its thread, which then closes its streams. */
class InterruptTest {
  private final FileSystem fs;
  private final Path directory = Claims.unique();
  private final Path file = new Path(directory, "file");

  InterruptTest() throws IOException {
    fs = Claims.open("directory");
  }

  @AfterEach
  void clearInterrupt() {
    Thread.interrupted();
  }

  @Test
  void closeKeepsTheOldFileAndCreatesNoNewOne() throws IOException {
    Claims.write(fs, file, "old");
    for (Path path : List.of(file, file.suffix("-new"))) {
      for (int size : List.of(3, 0, 1 << 20)) {
        FSDataOutputStream out = fs.create(path);
        out.write(new byte[size]);
        Thread.currentThread().interrupt();
        assertThrows(ClosedByInterruptException.class, out::close);
        assertTrue(Thread.interrupted());
        assertEquals("old", Files.readString(Claims.stored(file)));
        assertArrayEquals(new String[] {"file"}, Claims.stored(directory).toFile().list());
      }
    }
  }

  @Test
  void anInterruptedFlushIsRememberedUntilClose() throws IOException {
    Claims.write(fs, file, "old");
    FSDataOutputStream out = fs.create(file);
    out.writeBytes("half");
    Thread.currentThread().interrupt();
    assertThrows(ClosedByInterruptException.class, out::hflush);
    Thread.interrupted();
    assertThrows(IOException.class, out::close);
    assertEquals("old", Files.readString(Claims.stored(file)));
  }

  @Test
  void aKilledAttemptLeavesTheFileOfAnother() throws IOException {
    FSDataOutputStream killed = fs.create(file);
    killed.writeBytes("half");
    Claims.write(fs, file, "whole");
    Thread.currentThread().interrupt();
    assertThrows(ClosedByInterruptException.class, killed::close);
    Thread.interrupted();
    assertEquals("whole", Files.readString(Claims.stored(file)));
  }

  @Test
  void syncedAndAppendedFilesAreCompleted() throws IOException {
    Claims.write(fs, file, "old");
    try (FSDataOutputStream out = fs.create(file)) {
      out.writeBytes("1");
      out.hsync();
      assertEquals("1", Files.readString(Claims.stored(file)));
      out.writeBytes("2");
      Thread.currentThread().interrupt();
    }
    try (FSDataOutputStream out = fs.append(file)) {
      out.writeBytes("34");
    }
    fs.truncate(file, 3);
    assertTrue(Thread.interrupted());
    assertEquals("123", Files.readString(Claims.stored(file)));
  }

  @Test
  void anInputStreamStaysOpen() throws IOException {
    Claims.write(fs, file, "text");
    try (FSDataInputStream in = fs.open(file)) {
      Thread.currentThread().interrupt();
      assertEquals(4, in.available());
      assertThrows(InterruptedIOException.class, () -> in.readFully(1, new byte[2]));
      assertThrows(InterruptedIOException.class, in::read);
      assertTrue(Thread.interrupted());
      assertEquals("text", new String(in.readAllBytes()));
    }
  }
}
