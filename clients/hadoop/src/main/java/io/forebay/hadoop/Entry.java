package io.forebay.hadoop;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.nio.file.AccessDeniedException;
import java.nio.file.DirectoryNotEmptyException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.attribute.UserPrincipalNotFoundException;
import org.apache.hadoop.fs.FileAlreadyExistsException;
import org.apache.hadoop.fs.ParentNotDirectoryException;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.PathIsNotEmptyDirectoryException;
import org.apache.hadoop.security.AccessControlException;

/** A name in a claim, which need not exist. Calls on it fail with Hadoop's exceptions. */
final class Entry {
  final Mount mount;
  final Path path;
  final java.nio.file.Path local;

  /** The path must be qualified. */
  Entry(Mount mount, Path path) throws IOException {
    this.mount = mount;
    this.path = path;
    this.local = mount.resolve(path.toUri().getPath());
  }

  boolean isRoot() {
    return local.equals(mount.directory());
  }

  Entry parent() throws IOException {
    return new Entry(mount, path.getParent());
  }

  Entry child(String name) throws IOException {
    // Path(parent, name) would read a name with a colon as a URI.
    String child = (isRoot() ? "" : path.toUri().getPath()) + "/" + name;
    return new Entry(mount, new Path(path.toUri().getScheme(), path.toUri().getAuthority(), child));
  }

  /** Runs a call that does not change the entry. A name below a file counts as missing. */
  <T> T read(String action, Mount.Call<T> call) throws IOException {
    try {
      return run(action, call);
    } catch (ParentNotDirectoryException e) {
      throw new FileNotFoundException(e.getMessage());
    }
  }

  /** Runs a call that changes the entry. */
  <T> T change(String action, Mount.Call<T> call) throws IOException {
    checkWritable(action);
    return run(action, call);
  }

  void checkWritable(String action) throws IOException {
    if (!mount.isWritable()) {
      String reason =
          mount.directory()
              + " is read-only; give the Dataset write: {mode: through} and mount it without"
              + " readOnly, or start forebay local with --option write=through";
      throw new AccessControlException(cannot(action, reason));
    }
  }

  String cannot(String action, String reason) {
    return "cannot " + action + " " + path + ": " + reason;
  }

  private <T> T run(String action, Mount.Call<T> call) throws IOException {
    try {
      return mount.retryingMiss(call);
    } catch (FileSystemException e) {
      throw translate(action, e);
    } catch (UserPrincipalNotFoundException e) {
      throw new IOException(cannot(action, "unknown user or group; use a numeric id"), e);
    }
  }

  private IOException translate(String action, FileSystemException e) {
    if (e instanceof NoSuchFileException) {
      return new FileNotFoundException(cannot(action, "no such file or directory"));
    }
    if (e instanceof java.nio.file.FileAlreadyExistsException) {
      return new FileAlreadyExistsException(cannot(action, "it already exists"));
    }
    if (e instanceof DirectoryNotEmptyException) {
      return new PathIsNotEmptyDirectoryException(path.toString());
    }
    if (e instanceof AccessDeniedException) {
      return new AccessControlException(cannot(action, "permission denied on " + e.getFile()));
    }
    // Java has no exception for ENOTDIR, and its text depends on the locale.
    if (isBelowFile()) {
      return new ParentNotDirectoryException(cannot(action, "one of its parents is a file"));
    }
    return new IOException(cannot(action, e.getMessage()), e);
  }

  private boolean isBelowFile() {
    java.nio.file.Path above = local.getParent();
    while (above != null && !Files.exists(above)) {
      above = above.getParent();
    }
    return above != null && !Files.isDirectory(above);
  }
}
