package io.forebay.hadoop;

import java.io.File;
import java.io.IOException;
import java.net.URI;
import java.nio.file.NoSuchFileException;
import java.util.ArrayList;
import java.util.EnumSet;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.BlockLocation;
import org.apache.hadoop.fs.CommonPathCapabilities;
import org.apache.hadoop.fs.CreateFlag;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileAlreadyExistsException;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.FsStatus;
import org.apache.hadoop.fs.ParentNotDirectoryException;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.util.Progressable;

/** {@code forebay://CLAIM/path}: Hadoop's {@link FileSystem} over the mount of a claim. */
public final class ForebayFileSystem extends FileSystem {
  static final String SCHEME = "forebay";

  private static final String BLOCK_SIZE_KEY = "fs.forebay.block.size";

  private URI uri;
  private Mount mount;
  private Attributes attributes;
  private Path workingDirectory;

  @Override
  public void initialize(URI name, Configuration conf) throws IOException {
    mount = new Mount(name, conf);
    attributes = new Attributes(blockSize(conf));
    super.initialize(name, conf);
    setConf(conf);
    uri = URI.create(SCHEME + "://" + name.getAuthority());
    workingDirectory = new Path(uri + "/");
    workingDirectory = getHomeDirectory();
  }

  @Override
  public String getScheme() {
    return SCHEME;
  }

  @Override
  public URI getUri() {
    return uri;
  }

  /** There are no delegation tokens. By default, Hadoop would look the claim up in the DNS. */
  @Override
  public String getCanonicalServiceName() {
    return null;
  }

  @Override
  public Path getWorkingDirectory() {
    return workingDirectory;
  }

  @Override
  public void setWorkingDirectory(Path directory) {
    workingDirectory = makeQualified(directory);
  }

  @Override
  @SuppressWarnings("deprecation") // The variant with a path calls this one.
  public long getDefaultBlockSize() {
    return attributes.blockSize();
  }

  @Override
  public boolean hasPathCapability(Path path, String capability) throws IOException {
    switch (capability) {
      case CommonPathCapabilities.FS_APPEND:
      case CommonPathCapabilities.FS_PERMISSIONS:
      case CommonPathCapabilities.FS_TRUNCATE:
        return entry(path).mount.isWritable();
      default:
        return super.hasPathCapability(path, capability);
    }
  }

  @Override
  public FsStatus getStatus(Path path) throws IOException {
    File directory = mount.directory().toFile();
    long capacity = directory.getTotalSpace();
    long free = directory.getUsableSpace();
    return new FsStatus(capacity, capacity - free, free);
  }

  @Override
  public FileStatus getFileStatus(Path path) throws IOException {
    statistics.incrementReadOps(1);
    Entry entry = entry(path);
    return entry.read("find", () -> attributes.status(entry));
  }

  @Override
  public FileStatus[] listStatus(Path path) throws IOException {
    statistics.incrementReadOps(1);
    Entry entry = entry(path);
    mount.catchUp();
    return entry.read("list", () -> list(entry));
  }

  /** The variant with a path and {@code listLocatedStatus} call this one. */
  @Override
  public BlockLocation[] getFileBlockLocations(FileStatus file, long start, long length)
      throws IOException {
    // It checks the arguments, and has no block beyond the end of the file.
    BlockLocation[] local = super.getFileBlockLocations(file, start, length);
    if (local == null || local.length == 0) {
      return local;
    }
    Locations locations = Locations.of(entry(file.getPath()));
    return locations == null ? local : locations.blocks(file.getLen(), start, length);
  }

  @Override
  public FSDataInputStream open(Path path, int bufferSize) throws IOException {
    statistics.incrementReadOps(1);
    FileInput input = new FileInput(entry(path), statistics);
    return new FSDataInputStream(new BufferedInput(input, Math.max(bufferSize, 1)));
  }

  @Override
  public FSDataOutputStream create(
      Path path,
      FsPermission permission,
      boolean overwrite,
      int bufferSize,
      short replication,
      long blockSize,
      Progressable progress)
      throws IOException {
    Entry entry = entry(path);
    if (!entry.isRoot()) {
      try {
        Directories.create(entry.parent(), masked(FsPermission.getDirDefault()));
      } catch (FileAlreadyExistsException e) {
        throw new ParentNotDirectoryException(entry.cannot("create", "its parent is a file"));
      }
    }
    return create(entry, permission, overwrite);
  }

  @Override
  public FSDataOutputStream createNonRecursive(
      Path path,
      FsPermission permission,
      EnumSet<CreateFlag> flags,
      int bufferSize,
      short replication,
      long blockSize,
      Progressable progress)
      throws IOException {
    return create(entry(path), permission, flags.contains(CreateFlag.OVERWRITE));
  }

  @Override
  public FSDataOutputStream append(Path path, int bufferSize, Progressable progress)
      throws IOException {
    statistics.incrementWriteOps(1);
    FileOutput output = FileOutput.append(entry(path));
    return new FSDataOutputStream(output, statistics, output.size());
  }

  @Override
  public boolean truncate(Path path, long size) throws IOException {
    statistics.incrementWriteOps(1);
    Entry entry = entry(path);
    try (FileOutput output = FileOutput.append(entry)) {
      if (size < 0 || size > output.size()) {
        throw new IllegalArgumentException(
            entry.cannot("truncate", "the size must be 0 to " + output.size() + ", not " + size));
      }
      output.truncate(size);
    }
    return true;
  }

  @Override
  public boolean mkdirs(Path path, FsPermission permission) throws IOException {
    statistics.incrementWriteOps(1);
    FsPermission wanted = permission == null ? FsPermission.getDirDefault() : permission;
    Directories.create(entry(path), masked(wanted));
    return true;
  }

  @Override
  public boolean delete(Path path, boolean recursive) throws IOException {
    statistics.incrementWriteOps(1);
    return Directories.delete(entry(path), recursive);
  }

  @Override
  public boolean rename(Path from, Path to) throws IOException {
    statistics.incrementWriteOps(1);
    return Rename.leniently(entry(from), entry(to));
  }

  /** The rename of {@code FileContext}. */
  void renameExactly(Path from, Path to, boolean replace) throws IOException {
    statistics.incrementWriteOps(1);
    Rename.exactly(entry(from), entry(to), replace);
  }

  @Override
  public void setPermission(Path path, FsPermission permission) throws IOException {
    Attributes.setPermission(entry(path), permission);
  }

  @Override
  public void setOwner(Path path, String user, String group) throws IOException {
    Attributes.setOwner(entry(path), user, group);
  }

  @Override
  public void setTimes(Path path, long modified, long accessed) throws IOException {
    Attributes.setTimes(entry(path), modified, accessed);
  }

  private Entry entry(Path path) throws IOException {
    return new Entry(mount, makeQualified(path));
  }

  private FileStatus[] list(Entry entry) throws IOException {
    FileStatus own = attributes.status(entry);
    if (!own.isDirectory()) {
      return new FileStatus[] {own};
    }
    List<FileStatus> statuses = new ArrayList<>();
    for (Entry child : Directories.children(entry)) {
      try {
        statuses.add(attributes.status(child));
      } catch (NoSuchFileException e) {
        // It was deleted meanwhile, or is a symbolic link without a target.
      }
    }
    return statuses.toArray(new FileStatus[0]);
  }

  private FSDataOutputStream create(Entry entry, FsPermission permission, boolean overwrite)
      throws IOException {
    statistics.incrementWriteOps(1);
    FsPermission wanted = permission == null ? FsPermission.getFileDefault() : permission;
    return new FSDataOutputStream(FileOutput.create(entry, masked(wanted), overwrite), statistics);
  }

  private FsPermission masked(FsPermission permission) {
    return permission.applyUMask(FsPermission.getUMask(getConf()));
  }

  private static long blockSize(Configuration conf) throws IOException {
    String problem =
        BLOCK_SIZE_KEY + " is '" + conf.get(BLOCK_SIZE_KEY) + "': set it to a size such as 128m";
    long size;
    try {
      size = conf.getLongBytes(BLOCK_SIZE_KEY, 128L << 20);
    } catch (IllegalArgumentException e) {
      throw new IOException(problem, e);
    }
    if (size <= 0) {
      throw new IOException(problem);
    }
    return size;
  }
}
