package io.forebay.hadoop;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.nio.file.Files;
import org.apache.hadoop.fs.FileAlreadyExistsException;
import org.apache.hadoop.fs.ParentNotDirectoryException;
import org.apache.hadoop.security.AccessControlException;

/**
 * Hadoop's two kinds of rename. One system call decides whether the destination is free, so that of
 * several nodes only one gets a name.
 */
final class Rename {
  private Rename() {}

  /** As {@code FileContext} renames: to exactly this name, or with an exception. */
  static void exactly(Entry from, Entry to, boolean replace) throws IOException {
    from.checkWritable("rename");
    from.mount.catchUp();
    if (replace && from.local.equals(to.local) && Files.exists(from.local)) {
      throw new FileAlreadyExistsException(from.cannot("rename", "it is its own destination"));
    }
    call(from, to, replace);
  }

  /**
   * As {@code FileSystem} renames in HDFS: into the destination if that is a directory. Returns
   * false if the source or the new parent is missing, or the new name is taken or below the source.
   */
  static boolean leniently(Entry from, Entry to) throws IOException {
    from.checkWritable("rename");
    from.mount.catchUp();
    if (from.isRoot()) {
      return false;
    }
    Entry target = Files.isDirectory(to.local) ? to.child(from.path.getName()) : to;
    if (target.local.startsWith(from.local)) {
      return target.local.equals(from.local) && Files.exists(from.local);
    }
    try {
      call(from, target, false);
      return true;
    } catch (FileNotFoundException | FileAlreadyExistsException e) {
      return false;
    }
  }

  private static void call(Entry from, Entry to, boolean replace) throws IOException {
    int errno = Libc.rename(from.local, to.local, replace);
    if (errno == 0) {
      return;
    }
    String message = "cannot rename " + from.path + " to " + to.path + ": " + Libc.describe(errno);
    switch (errno) {
      case Libc.ENOENT:
        throw new FileNotFoundException(message);
      case Libc.EEXIST:
        throw new FileAlreadyExistsException(message);
      case Libc.ENOTDIR:
        throw new ParentNotDirectoryException(message);
      case Libc.EACCES:
        throw new AccessControlException(message);
      case Libc.EXDEV:
        throw new IOException(
            message + " (another under store, or an object of over 5 GiB); copy it instead");
      default:
        throw new IOException(message);
    }
  }
}
