package io.forebay.hadoop;

import java.io.IOException;
import java.net.URI;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.regex.Pattern;
import org.apache.hadoop.conf.Configuration;

/** The mount of one claim: where it is, which local path a name has, and how fresh it is. */
final class Mount {
  private static final String ROOT_KEY = "fs.forebay.root";
  private static final String MOUNT_KEY = "fs.forebay.mount.";
  private static final Pattern CLAIM = Pattern.compile("[a-z0-9]([-.a-z0-9]*[a-z0-9])?");

  /** The FUSE host answers this attribute by itself. */
  private static final String ROOT_ATTRIBUTE = "user.forebay.root";

  /** Reading this one waits until the mount shows everything that was committed before. */
  private static final String CURRENT_ATTRIBUTE = "user.forebay.current";

  /** Java encodes file names as the locale says, whatever {@code file.encoding} is. */
  private static final boolean UTF8_NAMES = "UTF-8".equals(System.getProperty("sun.jnu.encoding"));

  /** A call on the mount. */
  interface Call<T> {
    T run() throws IOException;
  }

  private final String claim;
  private final Path directory;
  private final boolean writable;

  Mount(URI uri, Configuration conf) throws IOException {
    claim = uri.getAuthority();
    if (claim == null || !CLAIM.matcher(claim).matches()) {
      throw new IOException(
          "cannot use " + uri + ": it names no valid claim; write forebay://CLAIM/path");
    }
    String key = conf.get(MOUNT_KEY + claim) == null ? ROOT_KEY : MOUNT_KEY + claim;
    String value = conf.getTrimmed(key, "/forebay");
    if (!value.startsWith("/")) {
      throw failure(key + " is '" + value + "'; set it to an absolute path");
    }
    directory = key.equals(ROOT_KEY) ? Paths.get(value, claim) : Paths.get(value);
    Libc.load();
    ask(ROOT_ATTRIBUTE);
    writable = Libc.probeWriting(directory) != Libc.EROFS;
  }

  Path directory() {
    return directory;
  }

  boolean isWritable() {
    return writable;
  }

  /** The local path for an absolute path in the claim. */
  Path resolve(String path) throws IOException {
    checkEncoding(path);
    Path local = directory;
    for (String name : path.split("/")) {
      if (name.equals("..")) {
        throw failure(path, "'..' leaves the claim; name another claim as forebay://CLAIM/path");
      }
      if (name.indexOf('\0') >= 0) {
        throw failure(path.replace("\0", "\\0"), "a name contains NUL; remove it");
      }
      local = local.resolve(name);
    }
    return local;
  }

  /** Refuses a path that this JVM would garble. */
  private void checkEncoding(String path) throws IOException {
    if (!UTF8_NAMES && path.chars().anyMatch(c -> c > 127)) {
      throw failure(path, "Java's locale allows only ASCII names; start it with LC_ALL=C.UTF-8");
    }
  }

  /**
   * Waits for the changes of other nodes if the mount is writable. Fails if it was unmounted, so
   * that the directory below is never taken for an empty claim.
   */
  void catchUp() throws IOException {
    ask(writable ? CURRENT_ATTRIBUTE : ROOT_ATTRIBUTE);
  }

  /** Repeats a call that misses a file, because another node may just have created it. */
  <T> T retryingMiss(Call<T> call) throws IOException {
    try {
      return call.run();
    } catch (NoSuchFileException e) {
      catchUp();
      return call.run();
    }
  }

  private void ask(String attribute) throws IOException {
    int errno = Libc.probeAttribute(directory, attribute);
    if (errno == 0) {
      return;
    }
    String remedy = "; mount the claim there, or set " + MOUNT_KEY + claim + " to its mount point";
    if (errno == Libc.ENOENT) {
      throw failure(directory + " does not exist" + remedy);
    }
    if (errno == Libc.ENODATA || errno == Libc.EOPNOTSUPP || errno == Libc.ENOTDIR) {
      throw failure(directory + " is not a Forebay mount" + remedy);
    }
    String advice =
        errno == Libc.EACCES
            ? "run as a user who may read it"
            : "check that Forebay runs and reaches its masters";
    throw failure(directory + ": " + Libc.describe(errno) + "; " + advice);
  }

  private IOException failure(String reason) {
    return failure("", reason);
  }

  /** Never a FileNotFoundException, which engines take for a table that is yet to be created. */
  private IOException failure(String path, String reason) {
    return new IOException("cannot use forebay://" + claim + path + ": " + reason);
  }
}
