package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertThrowsExactly;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileContext;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.security.AccessControlException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Each mistake gets one line that says what to do. */
class BadInputTest {
  private final Configuration conf = new Configuration();

  private FileSystem open(String uri) throws IOException {
    return FileSystem.newInstance(URI.create(uri), conf);
  }

  private static String refusal(Executable call) {
    return assertThrowsExactly(IOException.class, call).getMessage();
  }

  @Test
  void anUnknownClaimNamesItsMountPoint() {
    conf.unset("fs.forebay.root");
    assertEquals(
        "cannot use forebay://no-such-claim: /forebay/no-such-claim does not exist; mount the claim"
            + " there, or set fs.forebay.mount.no-such-claim to its mount point",
        refusal(() -> open("forebay://no-such-claim/x")));
  }

  @Test
  void aPlainDirectoryIsNoClaim() {
    conf.set("fs.forebay.mount.plain", Claims.WORK.toString());
    assertTrue(refusal(() -> open("forebay://plain")).contains("is not a Forebay mount; mount"));
  }

  @Test
  void nothingIsReadOrWrittenWhereAMountHasBeen() throws IOException {
    java.nio.file.Path link = Files.createTempDirectory(Claims.WORK, "gone").resolve("claim");
    Files.createSymbolicLink(link, Claims.WORK.resolve("claims/directory"));
    conf.set("fs.forebay.mount.gone", link.toString());
    FileSystem fs = open("forebay://gone");
    Files.delete(link);
    Files.createDirectory(link);

    Path file = new Path("/file");
    Executable[] calls = {
      () -> fs.create(file), () -> fs.mkdirs(file), () -> fs.exists(file), () -> fs.listStatus(file)
    };
    for (Executable call : calls) {
      assertTrue(refusal(call).contains("is not a Forebay mount"));
    }
    assertEquals(0, link.toFile().list().length);
  }

  @ParameterizedTest
  @ValueSource(strings = {"forebay:///x", "forebay://../x", "forebay://a:1/x", "forebay://me@a/x"})
  void aUriNeedsAClaim(String uri) {
    assertEquals(
        "cannot use " + uri + ": it names no valid claim; write forebay://CLAIM/path",
        refusal(() -> open(uri)));
  }

  @ParameterizedTest
  @ValueSource(strings = {"/../bucket/escaped", "/a/../../bucket/escaped", "/%2E%2E/bucket/escaped"})
  void noPathLeavesItsClaim(String name) throws IOException {
    Path path = new Path(URI.create("forebay://directory" + name));
    FileSystem fs = open("forebay://directory");
    Executable[] calls = {
      () -> fs.create(path),
      () -> fs.delete(path, true),
      () -> fs.rename(new Path("/x"), path),
      () -> FileContext.getFileContext(conf).open(path)
    };
    for (Executable call : calls) {
      assertEquals(
          "cannot use forebay://directory/../bucket/escaped: '..' leaves the claim; name another"
              + " claim as forebay://CLAIM/path",
          refusal(call));
    }
    assertFalse(Claims.open("bucket").exists(new Path("/escaped")));
  }

  @Test
  void aMountPointIsAbsolute() {
    conf.set("fs.forebay.root", "claims");
    assertEquals(
        "cannot use forebay://a: fs.forebay.root is 'claims'; set it to an absolute path",
        refusal(() -> open("forebay://a")));
  }

  @ParameterizedTest
  @ValueSource(strings = {"0", "-1", "large"})
  void aBlockSizeIsPositive(String size) {
    conf.set("fs.forebay.block.size", size);
    assertEquals(
        "fs.forebay.block.size is '" + size + "': set it to a size such as 128m",
        refusal(() -> open("forebay://directory")));
  }

  @Test
  void aReadOnlyClaimSaysHowToWrite() throws IOException {
    FileSystem fs = open("forebay://read-only");
    Path file = new Path("/greeting");
    Executable[] calls = {
      () -> fs.create(file),
      () -> fs.mkdirs(new Path("/new")),
      () -> fs.delete(file, false),
      () -> fs.rename(file, new Path("/new"))
    };
    for (Executable call : calls) {
      String message = assertThrows(AccessControlException.class, call).getMessage();
      assertTrue(message.contains("is read-only; give the Dataset write:"), message);
    }
    assertEquals("hello", Claims.read(fs, file));
    assertFalse(fs.exists(new Path("/new")));
  }
}
