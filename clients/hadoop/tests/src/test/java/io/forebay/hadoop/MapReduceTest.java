package io.forebay.hadoop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.lib.input.FileInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;
import org.junit.jupiter.api.Test;

/** MapReduce's local runner reads splits from a bucket, and commits its output there. */
class MapReduceTest {
  @Test
  void countsWords() throws Exception {
    FileSystem fs = Claims.open("bucket");
    Path directory = fs.makeQualified(Claims.unique());
    Map<String, Integer> expected = new TreeMap<>();
    StringBuilder text = new StringBuilder();
    new Random(1)
        .ints(50_000, 0, 500)
        .forEach(
            n -> {
              expected.merge("word" + n, 1, Integer::sum);
              text.append("word").append(n).append(n % 7 == 0 ? '\n' : ' ');
            });
    Claims.write(fs, new Path(directory, "in/text"), text.toString());

    Configuration conf = new Configuration();
    conf.set("mapreduce.jobtracker.staging.root.dir", Claims.WORK + "/staging");
    conf.setInt("mapreduce.client.completion.pollinterval", 100);
    Job job = Job.getInstance(conf);
    job.setMapperClass(TokenCounterMapper.class);
    job.setReducerClass(IntSumReducer.class);
    job.setNumReduceTasks(2);
    job.setOutputKeyClass(Text.class);
    job.setOutputValueClass(IntWritable.class);
    FileInputFormat.addInputPath(job, new Path(directory, "in"));
    FileInputFormat.setMaxInputSplitSize(job, 150_000);
    Path out = new Path(directory, "out");
    FileOutputFormat.setOutputPath(job, out);
    assertTrue(job.waitForCompletion(false));

    List<String> parts = List.of("_SUCCESS", "part-r-00000", "part-r-00001");
    assertEquals(parts, Claims.names(fs, out));
    Map<String, Integer> counted = new TreeMap<>();
    for (String part : parts) {
      Claims.read(fs, new Path(out, part))
          .lines()
          .map(line -> line.split("\t"))
          .forEach(row -> counted.merge(row[0], Integer.valueOf(row[1]), Integer::sum));
    }
    assertEquals(expected, counted);
  }
}
