package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.util.List;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.permission.FsPermission;
import org.junit.jupiter.api.Test;

/** An overwrite replaces a file as a whole. */
class OverwriteTest {
  private final FileSystem fs;
  private final Path directory = Claims.unique();
  private final Path file = new Path(directory, "file");

  OverwriteTest() throws IOException {
    fs = Claims.open("directory");
  }

  @Test
  void readersKeepTheirVersion() throws IOException {
    String old = "1".repeat(1 << 20);
    for (FileSystem claim : List.of(fs, Claims.open("bucket"), Claims.open("node-0"))) {
      Claims.write(claim, file, old);
      try (FSDataInputStream in = claim.open(file)) {
        assertEquals('1', in.read());
        Claims.write(claim, file, "2".repeat(1 << 20));
        assertTrue(old.substring(1).equals(new String(in.readAllBytes())));
      }
      assertTrue("2".repeat(1 << 20).equals(Claims.read(claim, file)));
    }
  }

  @Test
  void theLastOfTwoWritersWins() throws IOException {
    Claims.write(fs, file, "old");
    try (FSDataOutputStream out = fs.create(file)) {
      out.writeBytes("last");
      out.flush();
      assertEquals("old", Claims.read(fs, file));
      assertEquals(List.of("file"), Claims.names(fs, directory));
      Claims.write(fs, file, "the first");
    }
    assertEquals("last", Files.readString(Claims.stored(file)));
    assertArrayEquals(new String[] {"file"}, Claims.stored(directory).toFile().list());
  }

  @Test
  void modesAndLinksStay() throws IOException {
    Claims.write(fs, file, "old");
    fs.setPermission(file, new FsPermission("660"));
    java.nio.file.Path local = Claims.WORK.resolve("claims/directory" + file);
    Files.createSymbolicLink(local.resolveSibling("link"), local.getFileName());
    Claims.write(fs, new Path(directory, "link"), "new");
    assertEquals("new", Claims.read(fs, file));
    assertEquals(new FsPermission("660"), fs.getFileStatus(file).getPermission());
  }
}
