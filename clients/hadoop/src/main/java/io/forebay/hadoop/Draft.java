package io.forebay.hadoop;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.AccessDeniedException;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.UUID;

/**
 * A file that is open for writing, and can be discarded until it is published.
 *
 * <p>A new file has its final name from the start. A replacement has a temporary one, because
 * truncating the old file cannot be undone, and would change it under its readers.
 */
final class Draft {
  /** Starts the name of a replacement, also in the Python package. */
  static final String PREFIX = ".forebay-draft-";

  private static final int MAX_LINKS = 40;

  private enum State {
    NEW,
    REPLACEMENT,
    PUBLISHED
  }

  private final Path path;
  private final Path target;
  private Descriptor file;
  private State state;

  private Draft(Path path, Path target, Descriptor file, State state) {
    this.path = path;
    this.target = target;
    this.file = file;
    this.state = state;
  }

  static Draft create(Path path, int mode) throws IOException {
    return new Draft(path, path, Descriptor.create(path, mode), State.NEW);
  }

  static Draft append(Path path) throws IOException {
    return new Draft(path, path, Descriptor.append(path), State.PUBLISHED);
  }

  static Draft overwrite(Path name, int mode) throws IOException {
    Path target = followLinks(name);
    try {
      return create(target, mode);
    } catch (FileAlreadyExistsException e) {
      if (Libc.probeWriting(target) == Libc.EACCES) {
        throw new AccessDeniedException(target.toString());
      }
    }
    Path path = target.resolveSibling(PREFIX + UUID.randomUUID());
    Draft draft = new Draft(path, target, Descriptor.create(path, mode), State.REPLACEMENT);
    copyAttributes(target, path);
    return draft;
  }

  Descriptor file() {
    return file;
  }

  boolean isPublished() {
    return state == State.PUBLISHED;
  }

  /** Gives the file its final name, and leaves it open. */
  void publish() throws IOException {
    if (state == State.REPLACEMENT) {
      file.sync();
      if (!rename()) {
        file.close();
        copy();
        file = Descriptor.append(target);
      }
    }
    state = State.PUBLISHED;
  }

  /** Closes and publishes the file. */
  void commit() throws IOException {
    if (state == State.NEW) {
      state = State.PUBLISHED;
    }
    file.close();
    if (state == State.REPLACEMENT && !rename()) {
      copy();
    }
    state = State.PUBLISHED;
  }

  /** Closes the file. An unpublished one is deleted first, so that the mount uploads nothing. */
  void release() throws IOException {
    try (Descriptor closing = file) {
      if (state == State.NEW) {
        closing.unlink();
      } else if (state == State.REPLACEMENT) {
        Files.deleteIfExists(path);
      }
    }
  }

  /** Returns false if the store cannot rename the file. */
  private boolean rename() throws IOException {
    int errno = Libc.rename(path, target, true);
    if (errno != 0 && errno != Libc.EXDEV) {
      throw new FileSystemException(path.toString(), target.toString(), Libc.describe(errno));
    }
    return errno == 0;
  }

  private void copy() throws IOException {
    // The old file is deleted first, so the replacement must outlive a failure.
    state = State.PUBLISHED;
    Files.deleteIfExists(target);
    Draft copy = create(target, 0600);
    try (InputStream source = new FileInputStream(path.toFile())) {
      copyAttributes(path, target);
      byte[] block = new byte[1 << 20];
      for (int length = source.read(block); length >= 0; length = source.read(block)) {
        copy.file.write(block, length);
      }
      copy.commit();
    } finally {
      copy.release();
    }
    Files.delete(path);
  }

  private static void copyAttributes(Path from, Path to) {
    try {
      Map<String, Object> old = Files.readAttributes(from, "unix:mode,gid,uid");
      Files.setAttribute(to, "unix:mode", (Integer) old.get("mode") & 0777);
      Files.setAttribute(to, "unix:gid", old.get("gid"));
      Files.setAttribute(to, "unix:uid", old.get("uid"));
    } catch (IOException e) {
      // Only root may change the owner, and a draft of another node has no attributes here.
    }
  }

  /** Unlike {@code toRealPath}, accepts a link without a target. */
  private static Path followLinks(Path name) throws IOException {
    Path path = name;
    for (int links = 0; Files.isSymbolicLink(path); links++) {
      if (links == MAX_LINKS) {
        throw new FileSystemException(name.toString(), null, "too many levels of symbolic links");
      }
      path = path.resolveSibling(Files.readSymbolicLink(path));
    }
    return path;
  }
}
