import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Measures latencies with Kafka's clients. Each line of its input is answered with a line of JSON:
 * `end-to-end BROKERS TOPIC RECORDS BYTES`, or `commits BROKERS TOPIC REQUESTS OFFSETS PER_SECOND`.
 */
class LatencyLoad {
  static final int GROUPS = 64;
  static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();
  static final ExecutorService THREADS = Executors.newCachedThreadPool();
  /** By their brokers. They stay connected between measurements. */
  static final Map<String, List<KafkaConsumer<byte[], byte[]>>> COMMITTERS = new HashMap<>();

  public static void main(String[] none) {
    try (var input = new Scanner(System.in)) {
      while (input.hasNext()) {
        var command = input.next();
        long[] ns = switch (command) {
          case "end-to-end" -> endToEnd(input.next(), input.next(), input.nextInt(), input.nextInt());
          case "commits" -> commits(input.next(), input.next(), input.nextInt(), input.nextInt(), input.nextInt());
          default -> throw new IllegalArgumentException(command);
        };
        System.out.println("{" + percentiles(ns) + "}");
      }
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  /** The settings of a client. If the addresses start with `SSL://`, it trusts the PEM file that the property `ca` names. */
  static Map<String, Object> settings(String brokers, Map<String, Object> own) {
    var all = new HashMap<>(own);
    all.put("bootstrap.servers", brokers);
    if (brokers.startsWith("SSL://")) {
      all.putAll(Map.of("security.protocol", "SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", System.getProperty("ca")));
    }
    return all;
  }

  static String percentiles(long[] ns) {
    var sorted = Arrays.stream(ns).sorted().toArray();
    return "\"p50Ms\":" + sorted[sorted.length / 2] / 1e6 + ",\"p99Ms\":" + sorted[sorted.length * 99 / 100] / 1e6;
  }

  /** Works like Kafka's tool EndToEndLatency, which prints only whole milliseconds. */
  static long[] endToEnd(String brokers, String topic, int records, int bytes) throws Exception {
    var writing = settings(brokers, Map.of("acks", "all", "linger.ms", "0"));
    var reading = settings(brokers, Map.of("fetch.max.wait.ms", "0"));
    try (var producer = new KafkaProducer<>(writing, new ByteArraySerializer(), new ByteArraySerializer());
        var consumer = new KafkaConsumer<>(reading, BYTES, BYTES)) {
      var all = consumer.partitionsFor(topic).stream().map(at -> new TopicPartition(topic, at.partition())).toList();
      consumer.assign(all);
      consumer.seekToEnd(all);
      all.forEach(consumer::position);
      var random = new Random();
      var value = new byte[bytes];
      var ns = new long[records];
      for (int i = 0; i < records; i++) {
        random.nextBytes(value);
        long startNs = System.nanoTime();
        producer.send(new ProducerRecord<>(topic, value)).get();
        var arrived = consumer.poll(Duration.ofMinutes(1));
        ns[i] = System.nanoTime() - startNs;
        if (arrived.count() != 1 || !Arrays.equals(arrived.iterator().next().value(), value)) {
          throw new IllegalStateException("record " + i + " did not arrive as it was sent");
        }
      }
      return ns;
    }
  }

  /** The groups take turns. A request counts from when it was due, so a slow answer hides nothing. */
  static long[] commits(String brokers, String topic, int requests, int offsets, int perS) throws Exception {
    var consumers = COMMITTERS.computeIfAbsent(brokers, key -> new ArrayList<>());
    while (consumers.size() < GROUPS) {
      var settings = settings(brokers, Map.of("group.id", "committer-" + consumers.size()));
      consumers.add(new KafkaConsumer<>(settings, BYTES, BYTES));
    }
    var ns = new long[requests];
    long startNs = System.nanoTime();
    var running = new ArrayList<Future<?>>();
    for (var consumer : consumers) {
      int first = running.size();
      running.add(THREADS.submit(() -> {
        for (int i = first; i < requests; i += GROUPS) {
          long dueNs = startNs + i * 1_000_000_000L / perS;
          while (System.nanoTime() < dueNs) LockSupport.parkNanos(dueNs - System.nanoTime());
          consumer.commitSync(offsets(topic, offsets, i));
          ns[i] = System.nanoTime() - dueNs;
        }
      }));
    }
    for (var group : running) group.get();
    return ns;
  }

  static Map<TopicPartition, OffsetAndMetadata> offsets(String topic, int count, long offset) {
    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
    for (int at = 0; at < count; at++) offsets.put(new TopicPartition(topic, at), new OffsetAndMetadata(offset));
    return offsets;
  }
}
