package io.forebay.hadoop;

import com.sun.jna.LastErrorException;
import java.io.Closeable;
import java.io.IOException;
import java.nio.channels.ClosedChannelException;
import java.nio.file.AccessDeniedException;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.function.LongSupplier;

/**
 * A file descriptor for writing, for one thread at a time. An interrupt would close a {@code
 * FileChannel}, and the mount would then persist the incomplete file.
 */
final class Descriptor implements Closeable {
  // These numbers are the same on x86-64 and AArch64.
  private static final int O_WRONLY = 01;
  private static final int O_CREAT = 0100;
  private static final int O_EXCL = 0200;
  private static final int O_APPEND = 02000;
  private static final int O_CLOEXEC = 02000000;
  private static final int SEEK_END = 2;
  private static final int CLOSED = -1;

  private final Path path;
  private int number;

  private Descriptor(Path path, int flags, int mode) throws IOException {
    this.path = path;
    number = (int) call(() -> Libc.open(Libc.bytes(path), O_WRONLY | O_CLOEXEC | flags, mode));
  }

  /** Fails if the name is taken. */
  static Descriptor create(Path path, int mode) throws IOException {
    return new Descriptor(path, O_CREAT | O_EXCL, mode);
  }

  static Descriptor append(Path path) throws IOException {
    return new Descriptor(path, O_APPEND, 0);
  }

  void write(byte[] bytes, int length) throws IOException {
    int written = 0;
    while (written < length) {
      byte[] rest = Arrays.copyOfRange(bytes, written, length);
      written += (int) call(() -> Libc.write(number, rest, rest.length));
    }
  }

  long size() throws IOException {
    return call(() -> Libc.lseek(number, 0, SEEK_END));
  }

  void truncate(long size) throws IOException {
    call(() -> Libc.ftruncate(number, size));
  }

  void sync() throws IOException {
    call(() -> Libc.fsync(number));
  }

  /** Deletes the open file, unless another file has taken its name. */
  void unlink() throws IOException {
    if (Files.exists(path) && Files.isSameFile(path, Paths.get("/proc/self/fd/" + number))) {
      Files.deleteIfExists(path);
    }
  }

  @Override
  public void close() throws IOException {
    if (number == CLOSED) {
      return;
    }
    // Linux frees the number even if the call fails, so it must not be repeated.
    try {
      Libc.close(number);
    } catch (LastErrorException e) {
      throw failure(e.getErrorCode());
    } finally {
      number = CLOSED;
    }
  }

  private long call(LongSupplier call) throws IOException {
    while (number != CLOSED) {
      try {
        return call.getAsLong();
      } catch (LastErrorException e) {
        if (e.getErrorCode() != Libc.EINTR) {
          throw failure(e.getErrorCode());
        }
      }
    }
    throw new ClosedChannelException();
  }

  private IOException failure(int errno) {
    String reason = Libc.describe(errno);
    switch (errno) {
      case Libc.ENOENT:
        return new NoSuchFileException(path.toString(), null, reason);
      case Libc.EEXIST:
        return new FileAlreadyExistsException(path.toString(), null, reason);
      case Libc.EACCES:
        return new AccessDeniedException(path.toString(), null, reason);
      default:
        return new FileSystemException(path.toString(), null, reason);
    }
  }
}
