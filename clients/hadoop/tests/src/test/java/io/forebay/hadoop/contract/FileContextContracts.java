package io.forebay.hadoop.contract;

import org.apache.hadoop.fs.FileContext;
import org.apache.hadoop.fs.FileContextCreateMkdirBaseTest;
import org.apache.hadoop.fs.FileContextMainOperationsBaseTest;
import org.apache.hadoop.fs.FileContextPermissionBase;
import org.apache.hadoop.fs.FileContextTestHelper;
import org.apache.hadoop.fs.FileContextURIBase;
import org.apache.hadoop.fs.FileContextUtilBase;

/**
 * Hadoop's tests of {@code FileContext}. Constructors prepare them, because the versions of Hadoop
 * use different versions of JUnit.
 */
public final class FileContextContracts {
  public static class MainOperations extends FileContextMainOperationsBaseTest {
    public MainOperations() {
      fc = ForebayContract.fileContext();
    }

    @Override
    protected FileContextTestHelper createFileContextHelper() {
      return new FileContextTestHelper("/test");
    }

    @Override
    protected boolean listCorruptedBlocksSupported() {
      return false;
    }
  }

  public static class CreateMkdir extends FileContextCreateMkdirBaseTest {
    public CreateMkdir() {
      fc = ForebayContract.fileContext();
    }

    @Override
    protected FileContextTestHelper createFileContextHelper() {
      return new FileContextTestHelper("/test");
    }
  }

  public static class Permissions extends FileContextPermissionBase {
    @Override
    protected FileContext getFileContext() {
      return ForebayContract.fileContext();
    }

    @Override
    protected FileContextTestHelper getFileContextHelper() {
      return new FileContextTestHelper("/test");
    }
  }

  public static class Uris extends FileContextURIBase {
    public Uris() {
      fc1 = ForebayContract.fileContext();
      fc2 = ForebayContract.fileContext();
    }
  }

  public static class Utilities extends FileContextUtilBase {
    public Utilities() {
      fc = ForebayContract.fileContext();
    }
  }
}
