import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Measures transactions and share groups of the cluster whose brokers are the argument. Each line of
 * its input names a measurement, and is answered with a line of JSON.
 */
class DeliveryLoad {
  static final int PARTITIONS = 3;
  static final int RECORD_BYTES = 100;
  static final int WORKERS = 4;
  /** Of 1,000 records each. Every tenth is aborted. */
  static final int STORED_TRANSACTIONS = 500;
  static final long DEADLINE_NS = 120_000_000_000L;
  static final List<String> TOPICS = List.of("written", "stored", "jobs");
  static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();

  final String brokers;
  final Admin admin;
  final ExecutorService threads = Executors.newCachedThreadPool();
  final List<KafkaProducer<byte[], byte[]>> transactional = new ArrayList<>();
  final List<KafkaShareConsumer<byte[], byte[]>> workers = new ArrayList<>();
  final KafkaProducer<byte[], byte[]> plain;
  /** The jobs that a worker has had, by offset and partition. */
  final BitSet delivered = new BitSet();
  boolean isStored;

  public static void main(String[] arguments) {
    try (var input = new BufferedReader(new InputStreamReader(System.in))) {
      var load = new DeliveryLoad(arguments[0]);
      for (var line = input.readLine(); line != null; line = input.readLine()) {
        var words = line.split(" ");
        long amount = Long.parseLong(words[1]);
        System.out.println(switch (words[0]) {
          case "flush" -> load.flushAfter(amount);
          case "transactions" -> load.transactions(amount, Integer.parseInt(words[2]));
          case "read" -> load.readCommitted(amount);
          case "drain" -> load.drain(amount);
          case "latency" -> load.latency(amount);
          default -> throw new IllegalArgumentException(line);
        });
      }
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  DeliveryLoad(String brokers) throws Exception {
    this.brokers = brokers;
    admin = Admin.create(settings());
    admin.createTopics(TOPICS.stream().map(name -> new NewTopic(name, PARTITIONS, (short) 3)).toList()).all().get();
    set(ConfigResource.Type.GROUP, "workers", "share.auto.offset.reset", "earliest");
    plain = producer("linger.ms", "0");
    for (int i = 0; i < WORKERS; i++) {
      workers.add(new KafkaShareConsumer<>(settings("group.id", "workers"), BYTES, BYTES));
      workers.get(i).subscribe(List.of("jobs"));
    }
    // These create the internal topics.
    transactions(100, 1);
    drain(1000);
  }

  /** Only for Kafka: how many records it writes before it syncs them to the disk. */
  String flushAfter(long records) throws Exception {
    for (var names : List.of(TOPICS, List.of("__transaction_state", "__share_group_state"))) {
      for (var name : names) set(ConfigResource.Type.TOPIC, name, "flush.messages", "" + records);
    }
    return "{}";
  }

  /** Each producer commits one transaction after the other, with 10 records over all partitions. */
  String transactions(long ms, int producers) throws Exception {
    var starting = new ArrayList<Future<?>>();
    while (transactional.size() < producers) {
      var producer = producer("transactional.id", "writer-" + transactional.size());
      transactional.add(producer);
      starting.add(threads.submit(() -> producer.initTransactions()));
    }
    for (var started : starting) started.get();
    var latencies = new ConcurrentLinkedQueue<Long>();
    long startNs = System.nanoTime();
    var tasks = new ArrayList<Callable<Object>>();
    for (var producer : transactional.subList(0, producers)) {
      tasks.add(Executors.callable(() -> {
        for (long ns = System.nanoTime(); ns < startNs + ms * 1_000_000; ns = System.nanoTime()) {
          producer.beginTransaction();
          for (int i = 0; i < 10; i++) producer.send(record("written", i));
          // Otherwise the commit can overtake the records (docs/coming-from-kafka.md, "Clients").
          producer.flush();
          producer.commitTransaction();
          latencies.add(System.nanoTime() - ns);
        }
      }));
    }
    for (var done : threads.invokeAll(tasks)) done.get();
    return "{" + rate(latencies.size(), startNs, System.nanoTime()) + "," + percentiles(latencies) + "}";
  }

  String readCommitted(long passes) {
    var producer = transactional.get(0);
    for (int number = 0; !isStored && number < STORED_TRANSACTIONS; number++) {
      producer.beginTransaction();
      for (int i = 0; i < 1000; i++) producer.send(record("stored", i));
      producer.flush();
      if (number % 10 == 0) producer.abortTransaction();
      else producer.commitTransaction();
    }
    isStored = true;
    long expected = STORED_TRANSACTIONS * 900L;
    // A fetch that waits at the end of the log would delay the next pass.
    var settings = settings("isolation.level", "read_committed", "fetch.max.wait.ms", "5");
    try (var consumer = new KafkaConsumer<>(settings, BYTES, BYTES)) {
      var all = consumer.partitionsFor("stored").stream().map(at -> new TopicPartition("stored", at.partition())).toList();
      consumer.assign(all);
      var cpu = ManagementFactory.getThreadMXBean();
      long startCpuNs = cpu.getCurrentThreadCpuTime();
      long startNs = System.nanoTime();
      for (int pass = 0; pass < passes; pass++) {
        for (var partition : all) consumer.seek(partition, 0);
        long count = 0;
        while (count < expected && inTime(startNs)) count += consumer.poll(Duration.ofMillis(100)).count();
        if (count != expected) throw new IllegalStateException(count + " records instead of " + expected);
      }
      long endNs = System.nanoTime();
      // Near 100 %, the consumer is the limit and not the brokers.
      double busy = 100.0 * (cpu.getCurrentThreadCpuTime() - startCpuNs) / (endNs - startNs);
      return "{" + rate(passes * expected, startNs, endNs) + ",\"consumerBusyPercent\":" + busy + "}";
    }
  }

  /** The workers take and accept jobs that are waiting. */
  String drain(long jobs) throws Exception {
    for (int i = 0; i < jobs; i++) plain.send(record("jobs", i));
    plain.flush();
    long startNs = System.nanoTime();
    return "{" + rate(jobs, startNs, work(jobs, null)) + "}";
  }

  /** From sending a job until a worker has it, at 200 jobs per second. */
  String latency(long jobs) throws Exception {
    var latencies = new ConcurrentLinkedQueue<Long>();
    var working = threads.submit(() -> work(jobs, latencies));
    Thread.sleep(200);
    for (int i = 0; i < jobs; i++) {
      plain.send(record("jobs", i));
      LockSupport.parkNanos(5_000_000);
    }
    working.get();
    return "{" + percentiles(latencies) + "}";
  }

  /** Returns when the last job arrived. `latencies` may be null. */
  long work(long jobs, Collection<Long> latencies) throws Exception {
    var left = new AtomicLong(jobs);
    var lastNs = new AtomicLong(System.nanoTime());
    var tasks = new ArrayList<Callable<Object>>();
    for (var worker : workers) {
      tasks.add(Executors.callable(() -> {
        while (left.get() > 0 && inTime(lastNs.get())) {
          var records = worker.poll(Duration.ofMillis(100));
          if (records.isEmpty()) continue;
          long nowNs = System.nanoTime();
          lastNs.set(nowNs);
          for (var job : records) {
            long ageNs = nowNs - ByteBuffer.wrap(job.value()).getLong();
            if (!isNew(job, ageNs)) continue;
            left.decrementAndGet();
            if (latencies != null) latencies.add(ageNs);
          }
        }
        worker.commitSync().forEach((partition, error) -> error.ifPresent(it -> System.err.println(partition + ": " + it)));
      }));
    }
    for (var done : threads.invokeAll(tasks)) done.get();
    if (left.get() != 0) throw new IllegalStateException(jobs - left.get() + " jobs instead of " + jobs);
    return lastNs.get();
  }

  /** A job comes again if its lock runs out, for example while its worker does not poll between two measurements. */
  synchronized boolean isNew(ConsumerRecord<byte[], byte[]> job, long ageNs) {
    int at = Math.toIntExact(job.offset() * PARTITIONS + job.partition());
    if (!delivered.get(at)) {
      delivered.set(at);
      return true;
    }
    var repeat = "%s: job %d/%d came again, in delivery %s, %d ms after it was sent%n";
    System.err.printf(repeat, brokers, job.partition(), job.offset(), job.deliveryCount().orElse(null), ageNs / 1_000_000);
    return false;
  }

  static boolean inTime(long sinceNs) {
    return System.nanoTime() - sinceNs < DEADLINE_NS;
  }

  static ProducerRecord<byte[], byte[]> record(String topic, int number) {
    var value = ByteBuffer.allocate(RECORD_BYTES).putLong(System.nanoTime()).array();
    return new ProducerRecord<>(topic, number % PARTITIONS, null, value);
  }

  static String rate(long count, long startNs, long endNs) {
    return "\"perS\":" + count * 1e9 / (endNs - startNs);
  }

  static String percentiles(Collection<Long> ns) {
    var sorted = ns.stream().sorted().toList();
    return "\"p50Ms\":" + sorted.get(sorted.size() / 2) / 1e6 + ",\"p99Ms\":" + sorted.get(sorted.size() * 99 / 100) / 1e6;
  }

  KafkaProducer<byte[], byte[]> producer(String... pairs) {
    return new KafkaProducer<>(settings(pairs), new ByteArraySerializer(), new ByteArraySerializer());
  }

  Properties settings(String... pairs) {
    var settings = new Properties();
    settings.put("bootstrap.servers", brokers);
    for (int i = 0; i < pairs.length; i += 2) settings.put(pairs[i], pairs[i + 1]);
    return settings;
  }

  void set(ConfigResource.Type type, String name, String setting, String value) throws Exception {
    var operation = new AlterConfigOp(new ConfigEntry(setting, value), AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), List.of(operation))).all().get();
  }
}
