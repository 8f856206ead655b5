package io.forebay.hadoop.events;

import java.io.IOException;
import java.util.concurrent.TimeUnit;

/** Repeats a request with backoff, for ten minutes at most. */
final class Retry {
  private static final long LIMIT_NS = TimeUnit.MINUTES.toNanos(10);
  private static final long MAX_PAUSE_MS = 5000;

  /** An {@link IOException} is retried, and a {@link Failure} is not. */
  interface Request<T> {
    T send() throws IOException, Failure;
  }

  private Retry() {}

  static <T> T run(String action, Request<T> request) throws Failure, InterruptedException {
    long start = System.nanoTime();
    for (long pause = 250; ; pause = Math.min(2 * pause, MAX_PAUSE_MS)) {
      try {
        return request.send();
      } catch (IOException error) {
        String message = Failure.firstLine("cannot " + action + ": " + error);
        if (System.nanoTime() - start > LIMIT_NS) {
          throw new Failure(message);
        }
        System.err.println(message + "; retrying");
        Thread.sleep(pause);
      }
    }
  }
}
