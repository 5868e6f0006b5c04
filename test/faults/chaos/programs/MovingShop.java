import java.io.PrintStream;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Runs the producers, the Kafka Streams application and the reader of the mirror's chaos run in one JVM. Each line of its input
 * is a command, and is answered with one line. Its argument is a file, which gets `topic/partition offset value` for each receipt.
 */
class MovingShop {
  static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");
  static final ExecutorService THREADS = Executors.newCachedThreadPool();
  static final List<Future<?>> writers = new ArrayList<>();
  static volatile boolean isWriting;
  static PrintStream receipts;
  static KafkaStreams streams;

  public static void main(String[] arguments) {
    var answers = System.out;
    System.setOut(System.err);
    try (var input = new Scanner(System.in)) {
      receipts = new PrintStream(arguments[0]);
      while (input.hasNext()) {
        var answer = "";
        switch (input.next()) {
          case "write" -> startWriters(input.next());
          case "stop-writing" -> stopWriters();
          case "count" -> startStreams(input.next(), input.next());
          case "stop-counting" -> streams.close();
          case "age" -> age(input.next());
          case "transactions" -> answer = unfinishedTransactions(input.next());
          case "read" -> answer = read(input.next(), input.next(), input.next());
          default -> throw new IllegalArgumentException("unknown command");
        }
        answers.println(answer);
      }
    } catch (Exception error) {
      error.printStackTrace();
    }
    System.exit(1);
  }

  /** Each codec has a plain producer and a transactional one, so transactions overlap in every partition. */
  static void startWriters(String brokers) {
    isWriting = true;
    for (var codec : CODECS) {
      writers.add(THREADS.submit(() -> write(brokers, codec, false, "shop-" + codec, "shop-prices", "shop-trimmed")));
      writers.add(THREADS.submit(() -> write(brokers, codec, true, "shop-orders", "shop-stock")));
    }
  }

  static void stopWriters() throws Exception {
    isWriting = false;
    for (var writer : writers) writer.get(3, TimeUnit.MINUTES);
  }

  static Void write(String brokers, String codec, boolean isTransactional, String... topics) throws Exception {
    var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", brokers, "compression.type", codec));
    if (isTransactional) settings.put("transactional.id", "shop-" + codec);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      if (isTransactional) producer.initTransactions();
      for (int round = 0; isWriting; round++) {
        if (isTransactional) producer.beginTransaction();
        var sends = new LinkedHashMap<Future<RecordMetadata>, String>();
        for (int count = 0; count < 20 * topics.length; count++) {
          var record = randomRecord(topics[count % topics.length]);
          sends.put(producer.send(record), record.value());
        }
        for (var send : sends.entrySet()) {
          var at = send.getKey().get();
          receipts.println(at.topic() + "/" + at.partition() + " " + at.offset() + " " + send.getValue());
        }
        Thread.sleep(ThreadLocalRandom.current().nextInt(1000));
        if (isTransactional && round % 3 == 1) producer.abortTransaction();
        else if (isTransactional) producer.commitTransaction();
      }
    } catch (Exception error) {
      error.printStackTrace();
      throw error;
    }
    return null;
  }

  /** Values are unique. Most keys are rare, so that old records survive compaction between the gaps. */
  static ProducerRecord<String, String> randomRecord(String topic) {
    var random = ThreadLocalRandom.current();
    var key = "key-" + random.nextInt(random.nextInt(4) == 0 ? 5000 : 50);
    var value = !topic.equals("shop-orders") && random.nextInt(8) == 0 ? null : UUID.randomUUID().toString();
    var record = new ProducerRecord<>(topic, null, System.currentTimeMillis() - random.nextInt(500), key, value);
    record.headers().add("trace", new byte[] {(byte) random.nextInt(), -1}).add("trace", null).add("empty", new byte[0]);
    return record;
  }

  /** Counts the orders by their first two characters, and writes `count:order` for each one. */
  static void startStreams(String brokers, String stateDirectory) {
    var builder = new StreamsBuilder();
    builder.<String, String>stream("shop-orders")
        .groupBy((key, order) -> order.substring(0, 2))
        .aggregate(() -> "0:", (key, order, last) -> Long.parseLong(last.split(":")[0]) + 1 + ":" + order, Materialized.as("counts"))
        .toStream()
        .to("shop-by-streams");
    streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
        "bootstrap.servers", brokers,
        "application.id", "shop-app",
        "state.dir", stateDirectory,
        "processing.guarantee", "exactly_once_v2",
        "commit.interval.ms", 500,
        "session.timeout.ms", 10_000,
        "statestore.cache.max.bytes", 0,
        "repartition.purge.interval.ms", 1000,
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class)));
    streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
    streams.start();
  }

  /** Moves the start of one log to offset 37, and lets the compacted topics keep their tombstones from now on. */
  static void age(String brokers) throws Exception {
    try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", brokers))) {
      admin.deleteRecords(Map.of(new TopicPartition("shop-trimmed", 0), RecordsToDelete.beforeOffset(37))).all().get();
      var reset = new AlterConfigOp(new ConfigEntry("delete.retention.ms", null), AlterConfigOp.OpType.DELETE);
      for (var topic : List.of("shop-prices", "shop-stock")) {
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, topic), List.of(reset))).all().get();
      }
    }
  }

  static String unfinishedTransactions(String brokers) throws Exception {
    try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", brokers))) {
      var states = List.of(TransactionState.ONGOING, TransactionState.PREPARE_ABORT, TransactionState.PREPARE_COMMIT);
      return admin.listTransactions(new ListTransactionsOptions().filterStates(states)).all().get().toString();
    }
  }

  /** Returns the JSON of `Logs` in mirror-checker.ts. */
  static String read(String brokers, String isolation, String pattern) throws Exception {
    var settings = Map.<String, Object>of(
        "bootstrap.servers", brokers, "isolation.level", isolation, "fetch.max.wait.ms", 20, "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      var records = new HashMap<TopicPartition, List<Object>>();
      consumer.listTopics().forEach((topic, partitions) -> {
        if (topic.matches(pattern)) partitions.forEach(at -> records.put(new TopicPartition(topic, at.partition()), new ArrayList<>()));
      });
      consumer.assign(records.keySet());
      var starts = consumer.beginningOffsets(records.keySet());
      var ends = consumer.endOffsets(records.keySet());
      long deadlineMs = System.currentTimeMillis() + 90_000;
      for (var unread = new HashSet<>(records.keySet()); !unread.isEmpty(); unread.removeIf(at -> consumer.position(at) >= ends.get(at))) {
        if (System.currentTimeMillis() > deadlineMs) throw new TimeoutException("the end of " + unread + " was not reached");
        for (var record : consumer.poll(Duration.ofMillis(50))) {
          var details = record.timestampType() + " " + record.timestamp() + " " + Arrays.toString(record.headers().toArray());
          records.get(new TopicPartition(record.topic(), record.partition()))
              .add(new Read(record.offset(), record.key(), record.value(), details));
        }
      }
      var logs = new TreeMap<String, Log>();
      records.forEach((at, list) -> logs.put(at.topic() + "/" + at.partition(), new Log(starts.get(at), ends.get(at), list)));
      return new com.fasterxml.jackson.databind.ObjectMapper().writeValueAsString(logs);
    }
  }

  record Read(long offset, String key, String value, String details) {}

  record Log(long start, long end, List<Object> records) {}
}
