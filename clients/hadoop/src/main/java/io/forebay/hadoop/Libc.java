package io.forebay.hadoop;

import com.sun.jna.LastErrorException;
import com.sun.jna.Native;
import com.sun.jna.NativeLong;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;

/** The system calls that Java lacks. Wrappers that return a number return 0 or their errno. */
final class Libc {
  static final int ENOENT = 2;
  static final int EINTR = 4;
  static final int EACCES = 13;
  static final int EEXIST = 17;
  static final int EXDEV = 18;
  static final int ENOTDIR = 20;
  static final int EROFS = 30;
  static final int ENODATA = 61;
  static final int EOPNOTSUPP = 95;

  private static final int ERANGE = 34;
  private static final int AT_FDCWD = -100;
  private static final int RENAME_NOREPLACE = 1;
  private static final int W_OK = 2;
  private static final int XATTR_REPLACE = 2;

  /** Buffers for an extended attribute: one for most values, and the largest that Linux allows. */
  private static final int[] ATTRIBUTE_SIZES = {1 << 10, 64 << 10};

  private static boolean loaded;

  private Libc() {}

  /** Must precede the other calls. A static initializer would report its failure only once. */
  static synchronized void load() throws IOException {
    if (loaded) {
      return;
    }
    try {
      Native.register(Libc.class, "c");
    } catch (LinkageError e) {
      throw new IOException(
          "cannot load the C library for forebay://: use Linux with glibc 2.28 or newer, and set"
              + " -Djna.tmpdir to a writable directory that is not mounted noexec",
          e);
    }
    loaded = true;
  }

  static int rename(Path from, Path to, boolean replace) {
    int flags = replace ? 0 : RENAME_NOREPLACE;
    return errno(() -> renameat2(AT_FDCWD, bytes(from), AT_FDCWD, bytes(to), flags));
  }

  /** Asks for an extended attribute, and discards its value. */
  static int probeAttribute(Path path, String name) {
    return errno(() -> getxattr(bytes(path), bytes(name), null, new NativeLong(0)));
  }

  /** The text of an extended attribute, or null if it cannot be read. */
  static String attribute(Path path, String name) {
    for (int size : ATTRIBUTE_SIZES) {
      byte[] value = new byte[size];
      try {
        int length = getxattr(bytes(path), bytes(name), value, new NativeLong(size)).intValue();
        return new String(value, 0, length, StandardCharsets.UTF_8);
      } catch (LastErrorException e) {
        if (e.getErrorCode() != ERANGE) {
          break;
        }
      }
    }
    return null;
  }

  /** Sets an extended attribute, but never creates one. */
  static int replaceAttribute(Path path, String name, byte[] value) {
    NativeLong size = new NativeLong(value.length);
    return errno(() -> lsetxattr(bytes(path), bytes(name), value, size, XATTR_REPLACE));
  }

  static int probeWriting(Path path) {
    return errno(() -> access(bytes(path), W_OK));
  }

  static String describe(int errno) {
    return strerror(errno);
  }

  private static int errno(Runnable call) {
    try {
      call.run();
      return 0;
    } catch (LastErrorException e) {
      return e.getErrorCode();
    }
  }

  static byte[] bytes(Object text) {
    return (text + "\0").getBytes(StandardCharsets.UTF_8);
  }

  static native int open(byte[] path, int flags, int mode) throws LastErrorException;

  static native long write(int descriptor, byte[] bytes, long length) throws LastErrorException;

  static native long lseek(int descriptor, long offset, int whence) throws LastErrorException;

  static native int ftruncate(int descriptor, long size) throws LastErrorException;

  static native int fsync(int descriptor) throws LastErrorException;

  static native int close(int descriptor) throws LastErrorException;

  private static native int renameat2(int fromDir, byte[] from, int toDir, byte[] to, int flags)
      throws LastErrorException;

  private static native NativeLong getxattr(
      byte[] path, byte[] name, byte[] value, NativeLong size) throws LastErrorException;

  private static native int lsetxattr(
      byte[] path, byte[] name, byte[] value, NativeLong size, int flags) throws LastErrorException;

  private static native int access(byte[] path, int mode) throws LastErrorException;

  private static native String strerror(int errno);
}
