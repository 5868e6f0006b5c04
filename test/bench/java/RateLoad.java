import java.time.Duration;
import java.util.Collections;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.LongStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs Kafka's clients in one JVM that stays warm. Each line of its input is `BROKERS TOPIC` and a load,
 * and is answered with a line of JSON. The loads are `produce MS RECORDS BYTES BATCH_BYTES` (until either limit),
 * `follow` (the same with a consumer at the end), `consume RECORDS TIMES`, `groups RECORDS GROUPS`, `end-to-end RECORDS BYTES`,
 * `one-at-a-time MS BYTES` and `transactions MS`. `leaders` only waits until every partition's leader answers.
 */
class RateLoad {
  record Writes(long ms, long records, int bytes, int batchBytes) {
    Writes(Scanner input) {
      this(input.nextLong(), input.nextLong(), input.nextInt(), input.nextInt());
    }
  }

  final String brokers;
  final String topic;
  long startNs;

  RateLoad(String brokers, String topic) {
    this.brokers = brokers;
    this.topic = topic;
  }

  public static void main(String[] none) {
    try (var input = new Scanner(System.in)) {
      while (input.hasNext()) System.out.println("{" + new RateLoad(input.next(), input.next()).run(input) + "}");
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  String run(Scanner input) throws Exception {
    var load = input.next();
    return switch (load) {
      case "produce" -> rate(produce(new Writes(input)));
      case "follow" -> follow(new Writes(input));
      case "one-at-a-time" -> oneAtATime(input.nextLong(), input.nextInt());
      case "consume" -> consume(input.nextLong(), input.nextInt());
      case "groups" -> groups(input.nextLong(), input.nextInt());
      case "end-to-end" -> LatencyLoad.percentiles(LatencyLoad.endToEnd(brokers, topic, input.nextInt(), input.nextInt()));
      case "transactions" -> transactions(input.nextLong());
      case "leaders" -> awaitLeaders();
      default -> throw new IllegalArgumentException(load);
    };
  }

  String awaitLeaders() throws InterruptedException {
    for (int attempt = 0; attempt < 600; attempt++) {
      try (var consumer = consumer()) {
        // A broker that has not heard of the topic lists no partitions.
        int partitions = consumer.endOffsets(consumer.assignment()).size();
        if (partitions > 0) return "\"partitions\":" + partitions;
      }
      Thread.sleep(100);
    }
    throw new IllegalStateException("the brokers do not know the topic " + topic);
  }

  String rate(long records) {
    return "\"records\":" + records + ",\"recordsPerS\":" + records * 1e9 / (System.nanoTime() - startNs);
  }

  /** The partitions take turns. Returns the number of records, when all are acknowledged. */
  long produce(Writes writes) throws Exception {
    var value = new byte[writes.bytes];
    new Random(1).nextBytes(value);
    var failure = new AtomicReference<Exception>();
    var settings = LatencyLoad.settings(brokers, Map.of("batch.size", writes.batchBytes));
    long sent = 0;
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      int partitions = producer.partitionsFor(topic).size();
      startNs = System.nanoTime();
      for (; sent < writes.records && System.nanoTime() - startNs < writes.ms * 1_000_000; sent++) {
        producer.send(new ProducerRecord<>(topic, (int) (sent % partitions), null, value), (at, error) -> {
          if (error != null) failure.set(error);
        });
      }
    }
    if (failure.get() != null) throw failure.get();
    return sent;
  }

  /** Sends each record when the one before is acknowledged. */
  String oneAtATime(long ms, int bytes) throws Exception {
    var record = new ProducerRecord<byte[], byte[]>(topic, new byte[bytes]);
    var settings = LatencyLoad.settings(brokers, Map.of("linger.ms", 0));
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      // The first send also connects, and gets the producer's id.
      producer.send(record).get();
      startNs = System.nanoTime();
      long sent = 0;
      for (; System.nanoTime() - startNs < ms * 1_000_000; sent++) producer.send(record).get();
      return rate(sent);
    }
  }

  String follow(Writes writes) throws Exception {
    try (var consumer = consumer()) {
      consumer.seekToEnd(consumer.assignment());
      consumer.assignment().forEach(consumer::position);
      var records = new AtomicLong(Long.MAX_VALUE);
      var reading = LatencyLoad.THREADS.submit(() -> read(consumer, records));
      records.set(produce(writes));
      reading.get();
      return rate(records.get());
    }
  }

  /** One transaction after the other, each with 10 records of 100 bytes over all partitions. */
  String transactions(long ms) {
    var settings = LatencyLoad.settings(brokers, Map.of("transactional.id", topic));
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      producer.initTransactions();
      int partitions = producer.partitionsFor(topic).size();
      var latencies = LongStream.builder();
      startNs = System.nanoTime();
      for (long ns = startNs; ns < startNs + ms * 1_000_000; ns = System.nanoTime()) {
        producer.beginTransaction();
        for (int i = 0; i < 10; i++) producer.send(new ProducerRecord<>(topic, i % partitions, null, new byte[100]));
        // Otherwise the commit can overtake the records (docs/reference/kafka-differences.md, "Bugs of clients").
        producer.flush();
        producer.commitTransaction();
        latencies.add(System.nanoTime() - ns);
      }
      var all = latencies.build().toArray();
      return "\"perS\":" + all.length * 1e9 / (System.nanoTime() - startNs) + "," + LatencyLoad.percentiles(all);
    }
  }

  String consume(long records, int times) {
    try (var consumer = consumer()) {
      startNs = System.nanoTime();
      for (int time = 0; time < times; time++) {
        consumer.assignment().forEach(partition -> consumer.seek(partition, 0));
        read(consumer, new AtomicLong(records));
      }
      return rate(records * times);
    }
  }

  /**
   * Consumers that start together, and each read the whole topic at their own pace, as the only members of several
   * groups would. They assign the partitions themselves, so that the time to join is not measured.
   */
  String groups(long records, int groups) throws Exception {
    var start = new CyclicBarrier(groups, () -> startNs = System.nanoTime());
    Callable<KafkaConsumer<byte[], byte[]>> member = () -> {
      var consumer = consumer();
      consumer.assignment().forEach(partition -> consumer.seek(partition, 0));
      start.await(2, TimeUnit.MINUTES);
      read(consumer, new AtomicLong(records));
      return consumer;
    };
    var finished = LatencyLoad.THREADS.invokeAll(Collections.nCopies(groups, member));
    var figures = rate(records * groups);
    for (var consumer : finished) consumer.get().close();
    return figures;
  }

  /** The receive buffer is that of Kafka's own consumer benchmark. A short wait keeps the end of a log from stalling a pass. */
  KafkaConsumer<byte[], byte[]> consumer() {
    var settings = LatencyLoad.settings(brokers, Map.of("receive.buffer.bytes", 2 << 20, "fetch.max.wait.ms", 20));
    var consumer = new KafkaConsumer<>(settings, LatencyLoad.BYTES, LatencyLoad.BYTES);
    consumer.assign(consumer.partitionsFor(topic).stream().map(at -> new TopicPartition(topic, at.partition())).toList());
    return consumer;
  }

  static void read(KafkaConsumer<byte[], byte[]> consumer, AtomicLong records) {
    long arrivedMs = System.currentTimeMillis();
    for (long count = 0; count < records.get(); ) {
      int arrived = consumer.poll(Duration.ofMillis(10)).count();
      count += arrived;
      if (arrived > 0) arrivedMs = System.currentTimeMillis();
      else if (System.currentTimeMillis() - arrivedMs > 120_000) throw new IllegalStateException("only " + count + " records arrived");
    }
  }
}
