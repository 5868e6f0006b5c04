import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Moves replicas under a steady load. Argument: the brokers, which are four. It answers each line of
 * its input with one line:
 *
 * <pre>
 * fill MIB       creates the topic on three of the brokers, and writes this much
 * flush N        sets flush.messages
 * move RATE MS   sends RATE records per second; after MS, one broker's replicas move to the empty one
 * </pre>
 */
class MoveLoad {
  private static final String TOPIC = "moved";
  private static final int PARTITIONS = 12;
  private static final byte[] VALUE = new byte[1024];
  private static final long WARM_UP_MS = 1000;
  private static final long MOVE_NS_MAX = 600_000_000_000L;

  private record Sent(long atNs, long tookNs) {}

  private final String bootstrap;
  private final Admin admin;
  private final List<Integer> brokers;
  private final AtomicReference<Exception> failure = new AtomicReference<>();
  private int moves = 0;

  private MoveLoad(String bootstrap) throws Exception {
    this.bootstrap = bootstrap;
    admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
    brokers = admin.describeCluster().nodes().get().stream().map(Node::id).sorted().toList();
  }

  public static void main(String[] arguments) throws Exception {
    new Random(1).nextBytes(VALUE);
    var load = new MoveLoad(arguments[0]);
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      var words = line.split(" ");
      var answer =
          switch (words[0]) {
            case "fill" -> load.fill(Integer.parseInt(words[1]));
            case "flush" -> load.flushAfter(words[1]);
            default -> load.move(Integer.parseInt(words[1]), Long.parseLong(words[2]));
          };
      if (load.failure.get() != null) throw load.failure.get();
      System.out.println(answer);
    }
  }

  /** The third and the fourth broker take turns. Each broker leads a third of the partitions. */
  private List<Integer> replicasOf(int partition) {
    var used = List.of(brokers.get(0), brokers.get(1), brokers.get(2 + moves % 2));
    return List.of(0, 1, 2).stream().map(at -> used.get((partition + at) % 3)).toList();
  }

  private String fill(int mib) throws Exception {
    var layout = new HashMap<Integer, List<Integer>>();
    for (int at = 0; at < PARTITIONS; at++) layout.put(at, replicasOf(at));
    admin.createTopics(List.of(new NewTopic(TOPIC, layout))).all().get();
    try (var producer = producer(5)) {
      for (int sent = 0; sent < mib * 1024; sent++) {
        producer.send(
            new ProducerRecord<>(TOPIC, sent % PARTITIONS, null, VALUE),
            (where, error) -> failure.compareAndSet(null, error));
      }
    }
    return "{}";
  }

  private String flushAfter(String messages) throws Exception {
    var set = new AlterConfigOp(new ConfigEntry("flush.messages", messages), AlterConfigOp.OpType.SET);
    var topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
    admin.incrementalAlterConfigs(Map.of(topic, List.of(set))).all().get();
    return "{}";
  }

  private String move(int ratePerSecond, long beforeMs) throws Exception {
    var answers = new ConcurrentLinkedQueue<Sent>();
    var isDone = new AtomicBoolean();
    var sender = new Thread(() -> send(ratePerSecond, isDone, answers));
    sender.setDaemon(true);
    sender.start();
    Thread.sleep(WARM_UP_MS);
    var beforeNs = System.nanoTime();
    Thread.sleep(beforeMs);
    moves++;
    var plan = new HashMap<TopicPartition, Optional<NewPartitionReassignment>>();
    for (int at = 0; at < PARTITIONS; at++) {
      plan.put(new TopicPartition(TOPIC, at), Optional.of(new NewPartitionReassignment(replicasOf(at))));
    }
    var startNs = System.nanoTime();
    admin.alterPartitionReassignments(plan).all().get();
    do {
      if (System.nanoTime() - startNs > MOVE_NS_MAX) throw new IllegalStateException("the moves hang");
      Thread.sleep(50);
    } while (!admin.listPartitionReassignments().reassignments().get().isEmpty());
    var endNs = System.nanoTime();
    isDone.set(true);
    sender.join();
    var all = new ArrayList<>(answers);
    double before = p99Ms(all, beforeNs, startNs), during = p99Ms(all, startNs, endNs);
    return "{\"seconds\":" + (endNs - startNs) / 1e9 + ",\"p99BeforeMs\":" + before
        + ",\"p99DuringMs\":" + during + ",\"p99Ratio\":" + during / before + "}";
  }

  /** A record's time counts from when it was due, so a producer that blocks hides nothing. */
  private void send(int ratePerSecond, AtomicBoolean isDone, ConcurrentLinkedQueue<Sent> answers) {
    try (var producer = producer(0)) {
      producer.partitionsFor(TOPIC);
      var startNs = System.nanoTime();
      for (long sent = 0; !isDone.get(); sent++) {
        var dueNs = startNs + sent * 1_000_000_000L / ratePerSecond;
        while (System.nanoTime() < dueNs) LockSupport.parkNanos(dueNs - System.nanoTime());
        producer.send(
            new ProducerRecord<>(TOPIC, (int) (sent % PARTITIONS), null, VALUE),
            (where, error) -> {
              failure.compareAndSet(null, error);
              answers.add(new Sent(dueNs, System.nanoTime() - dueNs));
            });
      }
    }
  }

  private static double p99Ms(List<Sent> all, long fromNs, long toNs) {
    var within = all.stream().filter(sent -> sent.atNs >= fromNs && sent.atNs < toNs);
    var sorted = within.mapToLong(Sent::tookNs).sorted().toArray();
    return sorted[(int) (sorted.length * 0.99)] / 1e6;
  }

  private KafkaProducer<byte[], byte[]> producer(int lingerMs) {
    var settings = new Properties();
    settings.put("bootstrap.servers", bootstrap);
    settings.put("linger.ms", Integer.toString(lingerMs));
    settings.put("batch.size", "65536");
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }
}
