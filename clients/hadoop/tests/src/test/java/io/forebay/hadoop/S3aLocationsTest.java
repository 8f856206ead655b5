package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.net.URI;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.LocatedFileStatus;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.Test;

/** The settings that docs/clients/hadoop.md gives for tables with {@code s3a://} locations. */
class S3aLocationsTest {
  private final FileSystem fs;
  private final Path directory = Claims.unique();
  private final Path file = new Path(directory, "file");

  S3aLocationsTest() throws IOException {
    fs = Claims.open("directory");
  }

  @Test
  void aBucketOrAPrefixLeadsToAClaim() throws IOException {
    Claims.write(fs, file, "rows");
    check("linkFallback", "s3a://lake");
    check("link./tables", "s3a://lake/tables");
  }

  private void check(String link, String location) throws IOException {
    Configuration conf = new Configuration();
    conf.set("fs.s3a.impl", "org.apache.hadoop.fs.viewfs.ViewFileSystemOverloadScheme");
    conf.set("fs.viewfs.mounttable.lake." + link, "forebay://directory/");
    Path path = new Path(location + file);
    try (FileSystem view = FileSystem.newInstance(URI.create("s3a://lake"), conf)) {
      assertEquals(path, view.getFileStatus(path).getPath());
      assertEquals(path, view.globStatus(new Path(path.getParent(), "*"))[0].getPath());
      LocatedFileStatus listed = view.listFiles(path.getParent(), true).next();
      assertEquals(path, listed.getPath());
      assertEquals(1, view.getFileBlockLocations(listed, 0, 4).length);
      assertEquals("rows", Claims.read(view, path));
    }
  }
}
