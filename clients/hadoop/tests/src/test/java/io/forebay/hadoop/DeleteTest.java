package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.StandardWatchEventKinds;
import java.nio.file.WatchService;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.Test;

/** Recursive deletes send the files of a directory in batches. */
class DeleteTest {
  private final FileSystem fs;
  private final Path directory = Claims.unique();
  private final java.nio.file.Path mounted = Claims.WORK.resolve("claims/bucket" + directory);

  DeleteTest() throws IOException {
    fs = Claims.open("bucket");
  }

  @Test
  void aTreeIsDeletedWithoutFollowingLinks() throws IOException {
    fill(mounted.resolve("tree"), 10);
    fill(mounted.resolve("tree/ü"), 10);
    fill(mounted.resolve("kept"), 10);
    Files.createSymbolicLink(mounted.resolve("tree/link"), mounted.resolve("kept"));
    assertTrue(fs.delete(new Path(directory, "tree"), true));
    assertFalse(fs.exists(new Path(directory, "tree")));
    assertEquals(10, Claims.names(fs, new Path(directory, "kept")).size());
  }

  @Test
  void batchesTakeMoreNamesThanFitIntoOneAttribute() throws IOException, InterruptedException {
    fill(mounted, 260);
    fill(mounted.resolve("below"), 1);
    try (WatchService watcher = mounted.getFileSystem().newWatchService()) {
      mounted.register(watcher, StandardWatchEventKinds.ENTRY_DELETE);
      assertTrue(fs.delete(directory, true));
      // The kernel reports only the names that it has removed itself, and digits would come first.
      assertEquals("below", watcher.take().pollEvents().get(0).context().toString());
    }
    assertFalse(fs.exists(directory));
  }

  private static void fill(java.nio.file.Path directory, int files) throws IOException {
    Files.createDirectories(directory);
    for (int number = 0; number < files; number++) {
      Files.writeString(directory.resolve(String.format("%0255d", number)), "1");
    }
  }
}
