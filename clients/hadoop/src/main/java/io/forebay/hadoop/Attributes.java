package io.forebay.hadoop;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.attribute.BasicFileAttributeView;
import java.nio.file.attribute.FileAttribute;
import java.nio.file.attribute.FileTime;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.nio.file.attribute.UserPrincipalLookupService;
import java.security.Principal;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.permission.FsPermission;

/** Reads and sets modes, owners and times. Hadoop's local file system starts programs for that. */
final class Attributes {
  private static final String STAT =
      "unix:isDirectory,size,mode,uid,gid,lastModifiedTime,lastAccessTime";

  private final long blockSize;
  private final Map<Object, String> users = new ConcurrentHashMap<>();
  private final Map<Object, String> groups = new ConcurrentHashMap<>();

  Attributes(long blockSize) {
    this.blockSize = blockSize;
  }

  long blockSize() {
    return blockSize;
  }

  FileStatus status(Entry entry) throws IOException {
    Map<String, Object> stat = Files.readAttributes(entry.local, STAT);
    // Looking up a name reads /etc/passwd, which is too slow for each file of a listing.
    if (!users.containsKey(stat.get("uid")) || !groups.containsKey(stat.get("gid"))) {
      stat = Files.readAttributes(entry.local, STAT + ",owner,group");
      users.put(stat.get("uid"), ((Principal) stat.get("owner")).getName());
      groups.put(stat.get("gid"), ((Principal) stat.get("group")).getName());
    }
    boolean directory = (Boolean) stat.get("isDirectory");
    return new FileStatus(
        directory ? 0 : (Long) stat.get("size"),
        directory,
        1,
        blockSize,
        ((FileTime) stat.get("lastModifiedTime")).toMillis(),
        ((FileTime) stat.get("lastAccessTime")).toMillis(),
        new FsPermission((short) ((Integer) stat.get("mode") & 01777)),
        users.get(stat.get("uid")),
        groups.get(stat.get("gid")),
        entry.path);
  }

  /** The mode for a new file or directory. */
  static FileAttribute<Set<PosixFilePermission>> mode(FsPermission permission) {
    String symbols =
        permission.getUserAction().SYMBOL
            + permission.getGroupAction().SYMBOL
            + permission.getOtherAction().SYMBOL;
    return PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString(symbols));
  }

  static void setPermission(Entry entry, FsPermission permission) throws IOException {
    int mode = permission.toShort();
    entry.change("set the mode of", () -> Files.setAttribute(entry.local, "unix:mode", mode));
  }

  /** Null keeps the present user or group. */
  static void setOwner(Entry entry, String user, String group) throws IOException {
    UserPrincipalLookupService names = entry.local.getFileSystem().getUserPrincipalLookupService();
    if (user != null) {
      entry.change(
          "set the owner of", () -> Files.setOwner(entry.local, names.lookupPrincipalByName(user)));
    }
    if (group != null) {
      entry.change(
          "set the group of",
          () ->
              Files.setAttribute(
                  entry.local, "posix:group", names.lookupPrincipalByGroupName(group)));
    }
  }

  /** A negative time keeps the present one. */
  static void setTimes(Entry entry, long modified, long accessed) throws IOException {
    entry.change(
        "set the times of",
        () -> {
          Files.getFileAttributeView(entry.local, BasicFileAttributeView.class)
              .setTimes(time(modified), time(accessed), null);
          return null;
        });
  }

  private static FileTime time(long millis) {
    return millis < 0 ? null : FileTime.fromMillis(millis);
  }
}
