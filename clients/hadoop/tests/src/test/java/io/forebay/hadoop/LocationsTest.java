package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.stream.Collectors;
import org.apache.hadoop.fs.BlockLocation;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.Test;

/** The scenario {@code spark} tests locations with the addresses of real pods. */
class LocationsTest {
  private static final String TEXT = "100\n1 0 1\na 10.0.0.1 fd00::1\nb\n";

  /** By reflection, because the tests are compiled without the jar. */
  private static Object parse(String text) throws Exception {
    Class<?> type = Class.forName("io.forebay.hadoop.Locations");
    return type.getDeclaredMethod("parse", String.class).invoke(null, text);
  }

  private static String blocks(String text, long size, long start, long length) throws Exception {
    Object parsed = parse(text);
    Method call = parsed.getClass().getDeclaredMethod("blocks", long.class, long.class, long.class);
    BlockLocation[] blocks = (BlockLocation[]) call.invoke(parsed, size, start, length);
    return Arrays.stream(blocks).map(BlockLocation::toString).collect(Collectors.joining(" "));
  }

  @Test
  void eachExtentInTheRangeIsABlock() throws Exception {
    String second = "100,100,10.0.0.1,[fd00::1],a";
    assertEquals("0,100,b " + second + " 200,50,b", blocks(TEXT, 250, 0, 250));
    assertEquals(second, blocks(TEXT, 250, 100, 100));
    assertEquals(second, blocks(TEXT, 250, 100, 0));
    assertEquals(second + " 200,50,b", blocks(TEXT, 250, 199, Long.MAX_VALUE));
  }

  @Test
  void theRestOfAHugeFileHasNoHosts() throws Exception {
    assertEquals("200,100,b 300,700", blocks(TEXT, 1000, 299, 2));
    assertEquals("300,700", blocks(TEXT, 1000, 900, 1));
  }

  @Test
  void theNameOfTheNodeDisplacesNoAddressInSpark() throws Exception {
    assertEquals("0,1,1,2,3", blocks("100\n0\nnode 1 2 3", 1, 0, 1));
  }

  @Test
  void otherTextGivesNoLocations() throws Exception {
    for (String text : new String[] {"", "100", "0\n0\na", "100\n1\na", "100\n-1\na", "x\n0\na"}) {
      assertNull(parse(text), text);
    }
  }

  @Test
  void aFileWithoutLocationsIsOneLocalBlock() throws IOException {
    FileSystem fs = Claims.open("directory");
    Path file = new Path(Claims.unique(), "file");
    Claims.write(fs, file, "text");
    BlockLocation[] blocks = fs.listLocatedStatus(file.getParent()).next().getBlockLocations();
    assertEquals(1, blocks.length);
    assertArrayEquals(new String[] {"localhost"}, blocks[0].getHosts());
    assertEquals(0, fs.getFileBlockLocations(file, 4, 1).length);
    assertThrows(IllegalArgumentException.class, () -> fs.getFileBlockLocations(file, -1, 1));
  }
}
