package io.forebay.hadoop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.URI;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/** Access to the claims that contracts.py has mounted. */
final class Claims {
  static final java.nio.file.Path WORK = java.nio.file.Path.of(System.getProperty("forebay.work"));

  private Claims() {}

  static FileSystem open(String claim) throws IOException {
    return FileSystem.get(URI.create("forebay://" + claim), new Configuration());
  }

  /** A directory that no other test uses. */
  static Path unique() {
    return new Path("/" + UUID.randomUUID());
  }

  /** The file in the under store of the claim "directory". */
  static java.nio.file.Path stored(Path path) {
    return java.nio.file.Path.of(WORK + "/directory" + path);
  }

  static void write(FileSystem fs, Path path, String text) throws IOException {
    try (OutputStream out = fs.create(path)) {
      out.write(text.getBytes(UTF_8));
    }
  }

  static String read(FileSystem fs, Path path) throws IOException {
    try (InputStream in = fs.open(path)) {
      return new String(in.readAllBytes(), UTF_8);
    }
  }

  static List<String> names(FileSystem fs, Path directory) throws IOException {
    return Arrays.stream(fs.listStatus(directory)).map(s -> s.getPath().getName()).toList();
  }
}
