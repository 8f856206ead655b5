package io.forebay.hadoop;

import java.io.EOFException;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import org.apache.hadoop.fs.FSExceptionMessages;
import org.apache.hadoop.fs.FSInputStream;
import org.apache.hadoop.fs.FileSystem.Statistics;

/** Reads a file of the mount, without a buffer. Positioned reads can run side by side. */
final class FileInput extends FSInputStream {
  private final ReadChannel channel;
  private final Statistics statistics;
  private long position;

  FileInput(Entry entry, Statistics statistics) throws IOException {
    this.statistics = statistics;
    channel = new ReadChannel(entry);
    if (Files.isDirectory(entry.local)) {
      channel.close();
      throw new FileNotFoundException(entry.cannot("open", "it is a directory"));
    }
  }

  @Override
  public int read(long from, byte[] buffer, int offset, int length) throws IOException {
    validatePositionedReadArgs(from, buffer, offset, length);
    return length == 0 ? 0 : read(from, ByteBuffer.wrap(buffer, offset, length));
  }

  int read(long from, ByteBuffer buffer) throws IOException {
    if (from < 0) {
      throw new EOFException(FSExceptionMessages.NEGATIVE_SEEK);
    }
    int count = channel.read(from, buffer);
    statistics.incrementBytesRead(Math.max(count, 0));
    return count;
  }

  @Override
  public synchronized int read(byte[] buffer, int offset, int length) throws IOException {
    int count = read(position, buffer, offset, length);
    position += Math.max(count, 0);
    return count;
  }

  @Override
  public int read() throws IOException {
    byte[] one = new byte[1];
    return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
  }

  @Override
  public synchronized void seek(long to) throws IOException {
    if (to < 0) {
      throw new EOFException(FSExceptionMessages.NEGATIVE_SEEK);
    }
    position = to;
  }

  @Override
  public synchronized long getPos() {
    return position;
  }

  @Override
  public synchronized int available() throws IOException {
    return (int) Math.max(0, Math.min(channel.size() - position, Integer.MAX_VALUE));
  }

  @Override
  public boolean seekToNewSource(long to) {
    return false;
  }

  @Override
  public void close() throws IOException {
    channel.close();
  }
}
