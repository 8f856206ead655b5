package io.forebay.hadoop;

import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.channels.ClosedByInterruptException;
import java.nio.channels.ClosedChannelException;
import java.nio.file.Files;
import org.apache.hadoop.fs.FileAlreadyExistsException;
import org.apache.hadoop.fs.StreamCapabilities;
import org.apache.hadoop.fs.Syncable;
import org.apache.hadoop.fs.permission.FsPermission;

/**
 * Writes a file of the mount. {@code hsync} and {@code close} persist it, or fail. After an error
 * or an interrupt, {@code close} discards a file that is not published yet.
 */
final class FileOutput extends OutputStream implements Syncable, StreamCapabilities {
  /** Each write is a request to the FUSE host, so Hadoop's default of 4 KiB is too small. */
  private static final int BUFFER_SIZE = 128 << 10;

  private final Entry entry;
  private final Draft draft;
  private final ByteBuffer buffer = ByteBuffer.allocate(BUFFER_SIZE);
  private boolean closed;
  private boolean failed;

  private FileOutput(Entry entry, Draft draft) {
    this.entry = entry;
    this.draft = draft;
  }

  /** Without {@code overwrite}, only one of several nodes succeeds. The parent must exist. */
  static FileOutput create(Entry entry, FsPermission permission, boolean overwrite)
      throws IOException {
    // Replacing a version that this node has not seen yet would be a conflict.
    entry.mount.catchUp();
    if (Files.isDirectory(entry.local)) {
      throw new FileAlreadyExistsException(entry.cannot("create", "it is a directory"));
    }
    int mode = permission.toShort() & 0777;
    Mount.Call<Draft> open =
        () -> overwrite ? Draft.overwrite(entry.local, mode) : Draft.create(entry.local, mode);
    return new FileOutput(entry, entry.change("create", open));
  }

  static FileOutput append(Entry entry) throws IOException {
    entry.mount.catchUp();
    return new FileOutput(entry, entry.change("write to", () -> Draft.append(entry.local)));
  }

  long size() throws IOException {
    return draft.file().size();
  }

  void truncate(long size) throws IOException {
    draft.file().truncate(size);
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
    if (!closed) {
      drain();
    }
  }

  /** Other nodes do not see the bytes yet, so the stream does not claim this capability. */
  @Override
  public synchronized void hflush() throws IOException {
    if (closed) {
      return;
    }
    drain();
    try {
      draft.publish();
    } catch (IOException e) {
      throw notPersisted(e);
    }
  }

  @Override
  public synchronized void hsync() throws IOException {
    checkOpen();
    hflush();
    try {
      draft.file().sync();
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
    try {
      drain();
      draft.commit();
    } catch (IOException e) {
      throw notPersisted(e);
    } finally {
      draft.release();
    }
  }

  private void drain() throws IOException {
    // A published file has no earlier state to return to, so it gets all that was written.
    if (Thread.currentThread().isInterrupted() && !draft.isPublished()) {
      failed = true;
      // Engines recognize a cancelled task by this class.
      throw new ClosedByInterruptException();
    }
    if (failed) {
      throw new IOException(entry.cannot("write to", "an earlier write has failed"));
    }
    try {
      draft.file().write(buffer.array(), buffer.position());
    } catch (IOException e) {
      failed = true;
      throw new IOException(entry.cannot("write to", e.getMessage()), e);
    }
    buffer.clear();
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
