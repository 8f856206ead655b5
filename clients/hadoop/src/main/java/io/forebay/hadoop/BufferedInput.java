package io.forebay.hadoop;

import java.io.EOFException;
import java.io.IOException;
import java.nio.ByteBuffer;
import org.apache.hadoop.fs.BufferedFSInputStream;
import org.apache.hadoop.fs.ByteBufferPositionedReadable;
import org.apache.hadoop.fs.ByteBufferReadable;
import org.apache.hadoop.fs.FSExceptionMessages;
import org.apache.hadoop.fs.StreamCapabilities;

/** Adds reads into a {@link ByteBuffer} to Hadoop's buffered stream. */
final class BufferedInput extends BufferedFSInputStream
    implements ByteBufferReadable, ByteBufferPositionedReadable, StreamCapabilities {
  private final FileInput file;

  BufferedInput(FileInput file, int bufferSize) {
    super(file, bufferSize);
    this.file = file;
  }

  @Override
  public synchronized int read(ByteBuffer buffer) throws IOException {
    long from = getPos();
    int length = file.read(from, buffer);
    if (length > 0) {
      seek(from + length);
    }
    return length;
  }

  @Override
  public int read(long from, ByteBuffer buffer) throws IOException {
    return file.read(from, buffer);
  }

  @Override
  public void readFully(long from, ByteBuffer buffer) throws IOException {
    int start = buffer.position();
    while (buffer.hasRemaining()) {
      if (file.read(from + buffer.position() - start, buffer) < 0) {
        throw new EOFException(FSExceptionMessages.EOF_IN_READ_FULLY);
      }
    }
  }

  @Override
  public boolean hasCapability(String capability) {
    return READBYTEBUFFER.equalsIgnoreCase(capability)
        || PREADBYTEBUFFER.equalsIgnoreCase(capability);
  }
}
