import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Commits offsets as fast as Kafka answers, each group one request after the other. Arguments: the
 * brokers, the topic, and the number of groups. For each line `OFFSETS MS FLUSH` of its input it
 * prints how many requests were answered per second. OFFSETS: how many are in a request; FLUSH: how
 * many records Kafka writes before it syncs them to the disk.
 */
class CommitLoad {
  public static void main(String[] arguments) throws Exception {
    var settings = new Properties();
    settings.put("bootstrap.servers", arguments[0]);
    var groups = Integer.parseInt(arguments[2]);
    var consumers = new ArrayList<KafkaConsumer<byte[], byte[]>>();
    for (int group = 0; group < groups; group++) {
      settings.put("group.id", "committer-" + group);
      var bytes = new ByteArrayDeserializer();
      consumers.add(new KafkaConsumer<>(settings, bytes, bytes));
    }
    var threads = Executors.newFixedThreadPool(groups);
    var input = new BufferedReader(new InputStreamReader(System.in));
    try (var admin = Admin.create(settings)) {
      // The first commit creates the topic with the offsets.
      consumers.get(0).commitSync(offsets(arguments[1], 1, 1));
      for (var line = input.readLine(); line != null; line = input.readLine()) {
        var words = line.split(" ");
        flushAfter(admin, words[2]);
        var count = Integer.parseInt(words[0]);
        var ms = Long.parseLong(words[1]);
        var endNs = System.nanoTime() + ms * 1_000_000;
        var tasks = new ArrayList<Callable<Long>>();
        for (var consumer : consumers) {
          tasks.add(() -> {
            long answered = 0;
            while (true) {
              consumer.commitSync(offsets(arguments[1], count, answered));
              if (System.nanoTime() > endNs) return answered;
              answered++;
            }
          });
        }
        long sum = 0;
        for (var answered : threads.invokeAll(tasks)) sum += answered.get();
        System.out.println(sum * 1000.0 / ms);
      }
    }
    System.exit(0);
  }

  static Map<TopicPartition, OffsetAndMetadata> offsets(
      String topic, int count, long offset) {
    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
    for (int partition = 0; partition < count; partition++) {
      offsets.put(new TopicPartition(topic, partition), new OffsetAndMetadata(offset));
    }
    return offsets;
  }

  private static void flushAfter(Admin admin, String records) throws Exception {
    var topic = new ConfigResource(ConfigResource.Type.TOPIC, "__consumer_offsets");
    var entry = new ConfigEntry("flush.messages", records);
    var operation = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(topic, List.of(operation))).all().get();
  }
}
