package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.Test;

/** What Hadoop's contracts leave open, and what reaches the under store. */
class FilesTest {
  private final FileSystem fs;
  private final Path directory = Claims.unique();
  private final Path file = new Path(directory, "file");

  FilesTest() throws IOException {
    fs = Claims.open("directory");
  }

  @Test
  void hsyncPersistsAnOpenFileWithoutAChecksumFile() throws IOException {
    try (FSDataOutputStream out = fs.create(file)) {
      out.writeBytes("synced");
      assertFalse(Files.exists(Claims.stored(file)));
      out.hsync();
      assertEquals("synced", Files.readString(Claims.stored(file)));
    }
    assertArrayEquals(new String[] {"file"}, Claims.stored(directory).toFile().list());
  }

  @Test
  void closeReportsAFileThatTheStoreDidNotTake() throws IOException {
    FSDataOutputStream out = fs.create(file);
    out.writeBytes("second");
    Files.writeString(Claims.stored(file), "of another program");
    String message = assertThrows(IOException.class, out::close).getMessage();
    assertTrue(message.startsWith("cannot persist forebay://directory" + file), message);
    assertEquals("of another program", Files.readString(Claims.stored(file)));
  }

  @Test
  void writesAndReadsLargerThanTheBuffersKeepEveryByte() throws IOException {
    byte[] bytes = new byte[(3 << 20) + 17];
    new Random(1).nextBytes(bytes);
    try (FSDataOutputStream out = fs.create(file)) {
      out.write(bytes[0]);
      out.write(bytes, 1, bytes.length - 1);
    }
    assertArrayEquals(bytes, Files.readAllBytes(Claims.stored(file)));
    byte[] read = new byte[bytes.length - 5];
    try (FSDataInputStream in = fs.open(file)) {
      in.readFully(5, read);
    }
    assertArrayEquals(Arrays.copyOfRange(bytes, 5, bytes.length), read);
  }

  @Test
  void truncateOnlyShortens() throws IOException {
    Claims.write(fs, file, "0123456789");
    assertTrue(fs.truncate(file, 4));
    assertThrows(IllegalArgumentException.class, () -> fs.truncate(file, 5));
    assertEquals("0123", Files.readString(Claims.stored(file)));
  }

  @Test
  void oddNamesSurviveRenamesAndListings() throws IOException {
    List<String> names = List.of("100%25", "a b#c?", "at=12:30", "größe-数");
    for (String name : names) {
      Claims.write(fs, file, name);
      assertTrue(fs.rename(file, new Path(directory + "/" + name)));
      assertEquals(name, Files.readString(Claims.stored(directory).resolve(name)));
    }
    assertEquals(names, Claims.names(fs, directory));
  }

  @Test
  void deleteFollowsNoSymbolicLink() throws IOException {
    Claims.write(fs, file, "stays");
    Path links = new Path(directory, "links");
    fs.mkdirs(links);
    java.nio.file.Path local = java.nio.file.Path.of(Claims.WORK + "/claims/directory" + links);
    Files.createSymbolicLink(local.resolve("up"), local.getParent());
    Files.createSymbolicLink(local.resolve("dangling"), local.resolve("missing"));
    assertEquals(List.of("up"), Claims.names(fs, links));
    assertTrue(fs.delete(links, true));
    assertEquals(List.of("file"), Claims.names(fs, directory));
  }

  @Test
  void aClaimCanHaveItsOwnMountPointAndBlockSize() throws IOException {
    Claims.write(fs, file, "text");
    Configuration conf = new Configuration();
    conf.set("fs.forebay.mount.other", Claims.WORK + "/claims/directory" + directory);
    conf.set("fs.forebay.block.size", "1m");
    try (FileSystem other = FileSystem.newInstance(URI.create("forebay://other"), conf)) {
      assertEquals("text", Claims.read(other, new Path("/file")));
      assertEquals(1 << 20, other.getFileStatus(new Path("/file")).getBlockSize());
    }
  }
}
