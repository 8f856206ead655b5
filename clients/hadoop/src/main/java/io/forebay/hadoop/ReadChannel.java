package io.forebay.hadoop;

import java.io.Closeable;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.nio.ByteBuffer;
import java.nio.channels.AsynchronousFileChannel;
import java.nio.channels.ClosedChannelException;
import java.nio.file.StandardOpenOption;
import java.util.EnumSet;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * A file that threads read side by side. An interrupt fails only the reads of its own thread,
 * whereas it would close a {@code FileChannel} for all of them.
 */
final class ReadChannel implements Closeable {
  /** Java reads through a native buffer of the size of the request, and keeps one per thread. */
  private static final int MAX_READ = 1 << 20;

  /** Makes the channel synchronous, so no read fills a buffer after its caller has returned. */
  private static final ExecutorService CALLING_THREAD =
      new ThreadPoolExecutor(0, 1, 0, TimeUnit.SECONDS, new SynchronousQueue<>()) {
        @Override
        public void execute(Runnable read) {
          read.run();
        }
      };

  private final Entry entry;
  private final AsynchronousFileChannel channel;

  ReadChannel(Entry entry) throws IOException {
    this.entry = entry;
    Set<StandardOpenOption> mode = EnumSet.of(StandardOpenOption.READ);
    channel =
        entry.read("open", () -> AsynchronousFileChannel.open(entry.local, mode, CALLING_THREAD));
  }

  /** Returns the number of bytes by which the buffer has advanced, or -1 at the end of the file. */
  int read(long from, ByteBuffer buffer) throws IOException {
    if (Thread.currentThread().isInterrupted()) {
      throw interrupted();
    }
    int limit = buffer.limit();
    buffer.limit(buffer.position() + Math.min(buffer.remaining(), MAX_READ));
    try {
      return channel.read(buffer, from).get();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw interrupted();
    } catch (ExecutionException e) {
      if (e.getCause() instanceof ClosedChannelException) {
        throw (ClosedChannelException) e.getCause();
      }
      throw new IOException(entry.cannot("read", e.getCause().getMessage()), e.getCause());
    } finally {
      buffer.limit(limit);
    }
  }

  long size() throws IOException {
    return channel.size();
  }

  @Override
  public void close() throws IOException {
    channel.close();
  }

  private IOException interrupted() {
    return new InterruptedIOException(entry.cannot("read", "the thread was interrupted"));
  }
}
