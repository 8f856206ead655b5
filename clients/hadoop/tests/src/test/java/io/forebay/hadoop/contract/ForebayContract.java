package io.forebay.hadoop.contract;

import java.io.IOException;
import java.net.URI;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileContext;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.UnsupportedFileSystemException;
import org.apache.hadoop.fs.contract.AbstractFSContract;
import org.apache.hadoop.fs.contract.ContractOptions;

/** What {@code forebay://} promises, on the claim that the property forebay.claim names. */
public final class ForebayContract extends AbstractFSContract implements ContractOptions {
  private static final URI CLAIM = URI.create("forebay://" + System.getProperty("forebay.claim"));

  private static final String[] FEATURES = {
    IS_CASE_SENSITIVE,
    METADATA_UPDATED_ON_HSYNC,
    RENAME_RETURNS_FALSE_IF_DEST_EXISTS,
    RENAME_RETURNS_FALSE_IF_SOURCE_MISSING,
    SUPPORTS_APPEND,
    SUPPORTS_GETFILESTATUS,
    SUPPORTS_HSYNC,
    SUPPORTS_POSITIONED_READABLE,
    SUPPORTS_SEEK,
    SUPPORTS_SETTIMES,
    SUPPORTS_STRICT_EXCEPTIONS,
    SUPPORTS_UNIX_PERMISSIONS,
    TEST_ROOT_TESTS_ENABLED,
  };

  public ForebayContract(Configuration conf) {
    super(conf);
    for (String feature : FEATURES) {
      conf.setBoolean(getConfKey(feature), true);
    }
    conf.setBoolean(getConfKey(REJECTS_SEEK_PAST_EOF), false);
  }

  static FileContext fileContext() {
    try {
      return FileContext.getFileContext(CLAIM, new Configuration());
    } catch (UnsupportedFileSystemException e) {
      throw new AssertionError(e);
    }
  }

  @Override
  public FileSystem getTestFileSystem() throws IOException {
    return FileSystem.get(CLAIM, getConf());
  }

  @Override
  public String getScheme() {
    return CLAIM.getScheme();
  }

  @Override
  public Path getTestPath() {
    return new Path("/test");
  }
}
