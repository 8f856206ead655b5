package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.URI;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.fs.FileAlreadyExistsException;
import org.apache.hadoop.fs.FileContext;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Two mounts of one cluster, each with its own worker. */
class TwoNodesTest {
  private static final int ROUNDS = 10;

  /** Tries to give a name to a file that contains the URI of this node. */
  private interface Attempt {
    boolean wins(FileSystem node, Path draft, Path name) throws IOException;
  }

  private final List<FileSystem> nodes;
  private final Path directory = Claims.unique();
  private final ExecutorService threads = Executors.newFixedThreadPool(2);

  TwoNodesTest() throws IOException {
    nodes = List.of(Claims.open("node-0"), Claims.open("node-1"));
    nodes.get(0).mkdirs(directory);
  }

  @AfterEach
  void stopThreads() {
    threads.shutdownNow();
  }

  @Test
  void oneRenameOfFileContextWinsAndTheOtherThrows() throws Exception {
    race(
        (node, draft, name) -> {
          try {
            FileContext.getFileContext(node.getUri()).rename(draft, name);
            return true;
          } catch (FileAlreadyExistsException e) {
            return false;
          }
        });
  }

  @Test
  void oneRenameOfFileSystemWins() throws Exception {
    race(FileSystem::rename);
  }

  @Test
  void oneExclusiveCreateWins() throws Exception {
    race(
        (node, draft, name) -> {
          try (OutputStream out = node.create(name, false)) {
            out.write(node.getUri().toString().getBytes());
            return true;
          } catch (FileAlreadyExistsException e) {
            return false;
          }
        });
  }

  @Test
  void aNodeFindsWhatTheOtherHasJustClosed() throws IOException {
    FileSystem reader = nodes.get(1);
    for (int round = 0; round < ROUNDS; round++) {
      Path file = new Path(directory, "file-" + round);
      // The reader's kernel caches the listing and the missing name.
      assertEquals(round, reader.listStatus(directory).length);
      assertFalse(reader.exists(file));
      Claims.write(nodes.get(0), file, "new");
      if (round % 2 == 0) {
        assertEquals("new", Claims.read(reader, file));
      } else {
        assertEquals(round + 1, reader.listStatus(directory).length);
      }
    }
  }

  /** On one machine, changes arrive so soon that the test above would pass without waiting. */
  @Test
  void listingsAndMissesWaitForTheMasterButHitsDoNot() throws IOException {
    FileSystem node = nodes.get(0);
    // For the first listing of a directory, the mount waits by itself, too.
    node.listStatus(directory);
    long before = catchUps();
    node.getFileStatus(directory);
    assertEquals(before, catchUps());
    node.listStatus(directory);
    assertEquals(before + 1, catchUps());
    assertFalse(node.exists(new Path(directory, "missing")));
    assertEquals(before + 2, catchUps());
  }

  private static long catchUps() throws IOException {
    URI metrics = URI.create(System.getProperty("forebay.metrics"));
    try (InputStream in = metrics.toURL().openStream()) {
      return new String(in.readAllBytes())
          .lines()
          .filter(line -> line.matches("(?i)forebay_master_calls_total.*catch_?up.*"))
          .mapToLong(line -> Long.parseLong(line.substring(line.lastIndexOf(' ') + 1)))
          .sum();
    }
  }

  private void race(Attempt attempt) throws Exception {
    for (int round = 0; round < ROUNDS; round++) {
      Path name = new Path(directory, round + ".json");
      CyclicBarrier start = new CyclicBarrier(2);
      List<Future<Boolean>> won =
          threads.invokeAll(nodes.stream().map(node -> racer(attempt, node, name, start)).toList());
      assertNotEquals(won.get(0).get(), won.get(1).get(), "winners of " + name);
      String winner = nodes.get(won.get(0).get() ? 0 : 1).getUri().toString();
      for (FileSystem node : nodes) {
        assertEquals(winner, Claims.read(node, name));
      }
    }
  }

  private static Callable<Boolean> racer(
      Attempt attempt, FileSystem node, Path name, CyclicBarrier start) {
    return () -> {
      Path draft = name.suffix("." + node.getUri().getAuthority());
      Claims.write(node, draft, node.getUri().toString());
      start.await(1, TimeUnit.MINUTES);
      return attempt.wins(node, draft, name);
    };
  }
}
