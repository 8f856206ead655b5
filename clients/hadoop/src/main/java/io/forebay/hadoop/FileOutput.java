package io.forebay.hadoop;

import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;
import static java.nio.file.StandardOpenOption.CREATE_NEW;
import static java.nio.file.StandardOpenOption.TRUNCATE_EXISTING;
import static java.nio.file.StandardOpenOption.WRITE;

import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.channels.ClosedChannelException;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.StandardOpenOption;
import java.util.EnumSet;
import java.util.Set;
import org.apache.hadoop.fs.FileAlreadyExistsException;
import org.apache.hadoop.fs.StreamCapabilities;
import org.apache.hadoop.fs.Syncable;
import org.apache.hadoop.fs.permission.FsPermission;

/** Writes a file of the mount. {@code hsync} and {@code close} persist it, or fail. */
final class FileOutput extends OutputStream implements Syncable, StreamCapabilities {
  /** Each write is a request to the FUSE host, so Hadoop's default of 4 KiB is too small. */
  private static final int BUFFER_SIZE = 128 << 10;

  private final Entry entry;
  private final FileChannel channel;
  private final ByteBuffer buffer = ByteBuffer.allocate(BUFFER_SIZE);
  private boolean closed;

  private FileOutput(Entry entry, FileChannel channel) {
    this.entry = entry;
    this.channel = channel;
  }

  /** Without {@code overwrite}, only one of several nodes succeeds. The parent must exist. */
  static FileOutput create(Entry entry, FsPermission permission, boolean overwrite)
      throws IOException {
    // Replacing a version that this node has not seen yet would be a conflict.
    entry.mount.catchUp();
    if (Files.isDirectory(entry.local)) {
      throw new FileAlreadyExistsException(entry.cannot("create", "it is a directory"));
    }
    Set<StandardOpenOption> options =
        overwrite ? EnumSet.of(WRITE, CREATE, TRUNCATE_EXISTING) : EnumSet.of(WRITE, CREATE_NEW);
    Mount.Call<FileChannel> open =
        () -> FileChannel.open(entry.local, options, Attributes.mode(permission));
    return new FileOutput(entry, entry.change("create", open));
  }

  static FileOutput append(Entry entry) throws IOException {
    entry.mount.catchUp();
    return new FileOutput(
        entry, entry.change("write to", () -> FileChannel.open(entry.local, APPEND)));
  }

  long size() throws IOException {
    return channel.size();
  }

  void truncate(long size) throws IOException {
    channel.truncate(size);
  }

  @Override
  public synchronized void write(int value) throws IOException {
    makeRoom();
    buffer.put((byte) value);
  }

  @Override
  public synchronized void write(byte[] bytes, int offset, int length) throws IOException {
    ByteBuffer rest = ByteBuffer.wrap(bytes, offset, length);
    while (rest.hasRemaining()) {
      makeRoom();
      int count = Math.min(rest.remaining(), buffer.remaining());
      buffer.put(bytes, rest.position(), count);
      rest.position(rest.position() + count);
    }
  }

  @Override
  public synchronized void flush() throws IOException {
    buffer.flip();
    try {
      while (buffer.hasRemaining()) {
        channel.write(buffer);
      }
    } catch (ClosedChannelException e) {
      // Engines recognize a cancelled task by the subclass for interrupts.
      throw e;
    } catch (IOException e) {
      throw new IOException(entry.cannot("write to", e.getMessage()), e);
    } finally {
      buffer.compact();
    }
  }

  /** Other nodes do not see the bytes yet, so the stream does not claim this capability. */
  @Override
  public void hflush() throws IOException {
    flush();
  }

  @Override
  public synchronized void hsync() throws IOException {
    checkOpen();
    flush();
    try {
      channel.force(true);
    } catch (IOException e) {
      throw notPersisted(e);
    }
  }

  @Override
  public boolean hasCapability(String capability) {
    return HSYNC.equalsIgnoreCase(capability);
  }

  @Override
  public synchronized void close() throws IOException {
    if (closed) {
      return;
    }
    closed = true;
    try (FileChannel closing = channel) {
      flush();
      // An interrupt closes the channel, and discards the error of that close.
      if (!closing.isOpen()) {
        throw new ClosedChannelException();
      }
    } catch (IOException e) {
      throw notPersisted(e);
    }
  }

  private void makeRoom() throws IOException {
    checkOpen();
    if (!buffer.hasRemaining()) {
      flush();
    }
  }

  private void checkOpen() throws IOException {
    if (closed) {
      throw new IOException(entry.cannot("write to", "the stream is closed"));
    }
  }

  private IOException notPersisted(IOException e) {
    if (e instanceof ClosedChannelException) {
      return e;
    }
    String reason = e.getMessage() + "; see `forebay fs problems` for the reason";
    return new IOException(entry.cannot("persist", reason), e);
  }
}
