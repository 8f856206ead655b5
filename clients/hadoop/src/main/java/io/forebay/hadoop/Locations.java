package io.forebay.hadoop;

import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.fs.BlockLocation;

/** Where the tasks that read a file should run: one node for each extent, and its pods. */
final class Locations {
  /**
   * The first line has the bytes of an extent, and the second the position of each extent's host
   * among the other lines. These are {@code NODE ADDRESS ADDRESS...}.
   */
  private static final String ATTRIBUTE = "user.forebay.hosts";

  /** Spark keeps no more hosts of a task, and drops the others at random. */
  private static final int HOSTS_IN_SPARK = 3;

  private final long extentSize;
  private final List<String[]> extents = new ArrayList<>();

  private Locations(String text) {
    String[] lines = text.split("\n");
    extentSize = Long.parseLong(lines[0]);
    for (String position : lines[1].split(" ")) {
      extents.add(hosts(lines[2 + Integer.parseUnsignedInt(position)].split(" ")));
    }
  }

  /** Does not open the file. Locations are hints, so every failure gives null. */
  static Locations of(Entry file) {
    String text = Libc.attribute(file.local, ATTRIBUTE);
    return text == null ? null : parse(text);
  }

  /** Returns null for text in another format. */
  static Locations parse(String text) {
    try {
      Locations locations = new Locations(text);
      return locations.extentSize > 0 ? locations : null;
    } catch (NumberFormatException | IndexOutOfBoundsException e) {
      return null;
    }
  }

  /**
   * The blocks that overlap a range of a file of this size: one for each extent. The attribute may
   * end before a huge file does, and the rest is one block without hosts.
   */
  BlockLocation[] blocks(long size, long start, long length) {
    long end = start + Math.min(Math.max(length, 1), size - start);
    List<BlockLocation> blocks = new ArrayList<>();
    int extent = (int) Math.min(start / extentSize, extents.size());
    for (long offset = extent * extentSize; offset < end; extent++) {
      boolean known = extent < extents.size();
      String[] hosts = known ? extents.get(extent) : new String[0];
      long bytes = known ? Math.min(extentSize, size - offset) : size - offset;
      blocks.add(new BlockLocation(hosts, hosts, offset, bytes));
      offset += bytes;
    }
    return blocks.toArray(new BlockLocation[0]);
  }

  /** Engines know pods by their addresses. The node's name serves those in its network. */
  private static String[] hosts(String[] line) {
    List<String> hosts = new ArrayList<>();
    for (int i = 1; i < line.length; i++) {
      hosts.add(line[i].contains(":") ? "[" + line[i] + "]" : line[i]);
    }
    if (hosts.size() < HOSTS_IN_SPARK) {
      hosts.add(line[0]);
    }
    return hosts.toArray(new String[0]);
  }
}
