package io.forebay.hadoop.events;

import java.io.IOException;
import java.net.URI;
import java.net.URISyntaxException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.DFSInotifyEventInputStream;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.client.HdfsAdmin;
import org.apache.hadoop.hdfs.inotify.Event;
import org.apache.hadoop.hdfs.inotify.EventBatch;
import org.apache.hadoop.hdfs.inotify.MissingEventsException;

/**
 * Reads the inotify stream of a NameNode, and posts the changes in one directory to the webhook of
 * a mount. It stores no position: its first post says that anything may have changed.
 */
public final class HdfsEvents {
  private static final String USAGE =
      "usage: HdfsEvents hdfs://NAMENODE/DIRECTORY URL [--token-file FILE] [--ca-file FILE]";

  /** Pause after an empty poll, and the longest time for which changes are collected. */
  private static final long POLL_MS = 200;

  /** Forebay expects a post every ten seconds. */
  private static final long HEARTBEAT_MS = 5000;

  private final Path directory;
  private final Webhook webhook;
  private final Changes changes;
  private long postedNs;

  private HdfsEvents(Path directory, Webhook webhook) {
    this.directory = directory;
    this.webhook = webhook;
    changes = new Changes(directory.toUri().getPath());
  }

  public static void main(String[] arguments) throws InterruptedException {
    List<String> words = Arrays.asList(arguments);
    if (words.contains("--help") || words.contains("-h")) {
      System.out.println(USAGE);
      return;
    }
    try {
      parse(words.iterator()).run();
    } catch (Failure | IllegalArgumentException error) {
      System.err.println("HdfsEvents: " + error.getMessage());
      System.exit(1);
    }
  }

  private static HdfsEvents parse(Iterator<String> words) throws Failure {
    List<String> places = new ArrayList<>();
    Map<String, String> files = new HashMap<>();
    while (words.hasNext()) {
      String word = words.next();
      String[] option = word.split("=", 2);
      if (!word.startsWith("-")) {
        places.add(word);
      } else if (option[0].matches("--(token|ca)-file") && (option.length > 1 || words.hasNext())) {
        files.put(option[0], option.length > 1 ? option[1] : words.next());
      } else {
        throw new Failure(option[0] + " is unknown or has no value; " + USAGE);
      }
    }
    if (places.size() != 2 || !places.get(0).startsWith("hdfs://")) {
      throw new Failure(USAGE);
    }
    if (places.get(0).matches("hdfs://[^/]*,.*")) {
      throw new Failure("for several NameNodes, use their name service from hdfs-site.xml");
    }
    try {
      URI url = new URI(places.get(1));
      Webhook webhook = new Webhook(url, files.get("--token-file"), files.get("--ca-file"));
      return new HdfsEvents(new Path(places.get(0)), webhook);
    } catch (URISyntaxException error) {
      throw new Failure("invalid URL of the webhook: " + error.getReason());
    }
  }

  private void run() throws Failure, InterruptedException {
    DFSInotifyEventInputStream stream = open();
    post();
    System.out.println("following " + directory);
    String action = "read the events of " + directory;
    while (true) {
      // No heartbeat is sent while this fails, so that Forebay falls back to listing.
      EventBatch batch = Retry.run(action, () -> poll(stream));
      for (Event event : batch == null ? new Event[0] : batch.getEvents()) {
        changes.add(event);
        if (changes.isFull()) {
          post();
        }
      }
      long silentMs = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - postedNs);
      if (changes.isEmpty() ? silentMs >= HEARTBEAT_MS : batch == null || silentMs >= POLL_MS) {
        post();
      } else if (batch == null) {
        Thread.sleep(POLL_MS);
      }
    }
  }

  private DFSInotifyEventInputStream open() throws Failure {
    try {
      return new HdfsAdmin(directory.toUri(), new HdfsConfiguration()).getInotifyEventStream();
    } catch (IOException | IllegalArgumentException error) {
      String remedy = "check the address, and run this as the superuser of HDFS";
      throw new Failure("cannot follow " + directory + ": " + remedy + ": " + error.getMessage());
    }
  }

  private EventBatch poll(DFSInotifyEventInputStream stream) throws IOException {
    try {
      return stream.poll();
    } catch (MissingEventsException purged) {
      changes.lose();
      return null;
    }
  }

  private void post() throws Failure, InterruptedException {
    webhook.post(changes.take());
    postedNs = System.nanoTime();
  }
}
