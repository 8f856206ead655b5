package io.forebay.hadoop;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.nio.file.DirectoryIteratorException;
import java.nio.file.DirectoryNotEmptyException;
import java.nio.file.DirectoryStream;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import org.apache.hadoop.fs.permission.FsPermission;

/** Lists, creates and deletes directories while other programs do the same. */
final class Directories {
  /** Setting it deletes the files that it names, each followed by a NUL. */
  private static final String UNLINK_ATTRIBUTE = "user.forebay.unlink";

  /** Names of 255 bytes then fill the 64 KiB of an extended attribute. */
  private static final int UNLINK_NAMES = 256;

  /** Up to this many files of a directory are not worth a second listing. */
  private static final int FEW_FILES = 4;

  private Directories() {}

  /** The entries of a directory, sorted by name as in HDFS, without unfinished replacements. */
  static List<Entry> children(Entry directory) throws IOException {
    List<Path> paths = list(directory.local);
    paths.removeIf(path -> path.getFileName().toString().startsWith(Draft.PREFIX));
    Collections.sort(paths);
    List<Entry> children = new ArrayList<>(paths.size());
    for (Path path : paths) {
      children.add(directory.child(path.getFileName().toString()));
    }
    return children;
  }

  /** Creates a directory and its missing parents. */
  static void create(Entry directory, FsPermission permission) throws IOException {
    if (Files.isDirectory(directory.local)) {
      return;
    }
    directory.mount.catchUp();
    directory.change("create the directory", () -> create(directory.local, permission));
  }

  /** Returns false if there was nothing to delete. The root of the claim is only emptied. */
  static boolean delete(Entry entry, boolean recursive) throws IOException {
    entry.checkWritable("delete");
    entry.mount.catchUp();
    try {
      entry.read("delete", () -> lstat(entry.local));
    } catch (FileNotFoundException e) {
      return false;
    }
    return entry.change(
        "delete",
        () -> {
          if (recursive) {
            deleteBelow(entry.local);
          }
          if (!entry.isRoot()) {
            return Files.deleteIfExists(entry.local);
          }
          // The kernel may still know names that were deleted in a batch.
          entry.mount.catchUp();
          if (!list(entry.local).isEmpty()) {
            throw new DirectoryNotEmptyException(entry.local.toString());
          }
          return true;
        });
  }

  private static Path create(Path directory, FsPermission permission) throws IOException {
    if (!Files.exists(directory.getParent())) {
      // The owner must be able to create the next level, whatever the mode of the last one is.
      create(directory.getParent(), new FsPermission((short) (permission.toShort() | 0300)));
    }
    try {
      return Files.createDirectory(directory, Attributes.mode(permission));
    } catch (FileAlreadyExistsException e) {
      if (Files.isDirectory(directory)) {
        return directory;
      }
      throw e;
    }
  }

  /** Follows no symbolic link. */
  private static void deleteBelow(Path path) throws IOException {
    List<Path> children;
    try {
      children = lstat(path).isDirectory() ? unlinkFiles(path) : Collections.emptyList();
    } catch (NoSuchFileException e) {
      return;
    }
    for (Path child : children) {
      deleteBelow(child);
      Files.deleteIfExists(child);
    }
  }

  /** Asks the FUSE host to delete the files of a directory in batches. Returns what is left. */
  private static List<Path> unlinkFiles(Path directory) throws IOException {
    List<Path> children = list(directory);
    List<String> files = new ArrayList<>();
    for (Path child : children) {
      if (!Files.isDirectory(child, LinkOption.NOFOLLOW_LINKS)) {
        files.add(child.getFileName().toString());
      }
    }
    if (files.size() <= FEW_FILES) {
      return children;
    }
    for (int start = 0; start < files.size(); start += UNLINK_NAMES) {
      List<String> batch = files.subList(start, Math.min(start + UNLINK_NAMES, files.size()));
      byte[] names = Libc.bytes(String.join("\0", batch));
      // After a failure, unlink reports the file and the reason.
      if (Libc.replaceAttribute(directory, UNLINK_ATTRIBUTE, names) != 0) {
        break;
      }
    }
    return list(directory);
  }

  private static BasicFileAttributes lstat(Path path) throws IOException {
    return Files.readAttributes(path, BasicFileAttributes.class, LinkOption.NOFOLLOW_LINKS);
  }

  private static List<Path> list(Path directory) throws IOException {
    List<Path> paths = new ArrayList<>();
    try (DirectoryStream<Path> stream = Files.newDirectoryStream(directory)) {
      stream.forEach(paths::add);
    } catch (DirectoryIteratorException e) {
      throw e.getCause();
    }
    return paths;
  }
}
