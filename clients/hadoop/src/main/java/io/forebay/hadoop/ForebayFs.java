package io.forebay.hadoop;

import java.io.IOException;
import java.net.URI;
import java.net.URISyntaxException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.DelegateToFileSystem;
import org.apache.hadoop.fs.Path;

/** {@code forebay://CLAIM/path} for {@code FileContext}, through which Delta Lake commits. */
public final class ForebayFs extends DelegateToFileSystem {
  /** Hadoop calls this by reflection. */
  public ForebayFs(URI uri, Configuration conf) throws IOException, URISyntaxException {
    super(uri, new ForebayFileSystem(), conf, ForebayFileSystem.SCHEME, false);
  }

  /** The inherited renames check first and act later, so two nodes could both succeed. */
  @Override
  public void renameInternal(Path from, Path to, boolean replace) throws IOException {
    ((ForebayFileSystem) fsImpl).renameExactly(from, to, replace);
  }

  @Override
  public void renameInternal(Path from, Path to) throws IOException {
    renameInternal(from, to, false);
  }

  /** Names may contain colons, unlike in HDFS. {@link Mount} refuses what is invalid. */
  @Override
  public boolean isValidName(String path) {
    return true;
  }
}
