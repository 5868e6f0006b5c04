import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Future;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's own clients. Argument: the brokers. */
class JavaClient {
  private static final Duration POLL_TIMEOUT = Duration.ofSeconds(60);

  record Request(
      String action, String topic, List<Data> records, String compression, boolean idempotent,
      int partition, long offset, int count, long timestamp, String group, String protocol, int ms,
      int partitions, short replicas, Map<String, String> config, String id, boolean commits,
      boolean isPattern) {}

  record Data(
      int partition, long offset, Long timestamp, String key, String value,
      List<List<String>> headers) {}

  private final Map<String, Object> servers;
  private final Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();
  private final Admin admin;
  private KafkaConsumer<byte[], byte[]> member;

  private JavaClient(String servers, Map<?, ?> login) {
    this.servers = new HashMap<>(Map.of("bootstrap.servers", servers));
    login.forEach((name, value) -> this.servers.put((String) name, value));
    admin = Admin.create(this.servers);
  }

  public static void main(String[] arguments) throws Exception {
    var json = JsonMapper.builder()
        .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
        .enable(JsonWriteFeature.ESCAPE_NON_ASCII)
        .build();
    var login = json.readValue(System.getenv().getOrDefault("LOGIN", "{}"), Map.class);
    var client = new JavaClient(arguments[0], login);
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (var line = input.readLine(); line != null; line = input.readLine()) {
      var answer = new HashMap<String, Object>();
      try {
        answer.put("answer", client.answer(json.readValue(line, Request.class)));
      } catch (Exception exception) {
        var trace = new StringWriter();
        exception.printStackTrace(new PrintWriter(trace));
        answer.put("error", trace.toString());
      }
      System.out.println(json.writeValueAsString(answer));
    }
    System.exit(0);
  }

  private Object answer(Request request) throws Exception {
    var topic = request.topic;
    var topics = List.of(topic == null ? "" : topic);
    var groups = List.of(request.group == null ? "" : request.group);
    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic == null ? "" : topic);
    var place = new TopicPartition(topic, request.partition);
    return switch (request.action) {
      case "produce" -> produce(request);
      case "sendFor" -> sendFor(topic, request.ms);
      case "read" -> read(place, request.offset, request.count);
      case "offsetAt" -> offsetAt(place, request.timestamp);
      case "join" -> join(request);
      case "poll" -> poll(request.ms);
      case "leave" -> {
        member.commitSync();
        member.close();
        yield null;
      }
      case "createTopic" -> {
        var made = new NewTopic(topic, request.partitions, request.replicas);
        if (request.config != null) made.configs(request.config);
        yield admin.createTopics(List.of(made)).all().get();
      }
      case "describeTopic" ->
          admin.describeTopics(topics).allTopicNames().get().get(topic).partitions().stream()
              .map(each -> Map.of(
                  "partition", each.partition(),
                  "leader", each.leader().id(),
                  "replicas", each.replicas().stream().map(Node::id).toList()))
              .toList();
      case "topics" -> admin.listTopics().names().get();
      case "topicsOfConsumer" -> {
        try (var consumer = consumer(Map.of())) {
          yield consumer.listTopics().keySet();
        }
      }
      case "producerMetric" ->
          producers.values().stream()
              .flatMap(each -> each.metrics().values().stream())
              .filter(each -> each.metricName().name().equals(request.id))
              .mapToDouble(each -> (Double) each.metricValue())
              .reduce(Double::sum).orElseThrow();
      case "addPartitions" ->
          admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(request.partitions)))
              .all().get();
      case "setConfig" -> {
        var changes = request.config.entrySet().stream()
            .map(each -> new ConfigEntry(each.getKey(), each.getValue()))
            .map(each -> new AlterConfigOp(each, AlterConfigOp.OpType.SET))
            .toList();
        yield admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
      }
      case "getConfig" ->
          admin.describeConfigs(List.of(resource)).all().get().get(resource).entries().stream()
              .collect(Collectors.toMap(ConfigEntry::name, each -> "" + each.value()));
      case "deleteRecords" ->
          admin.deleteRecords(Map.of(place, RecordsToDelete.beforeOffset(request.offset)))
              .lowWatermarks().get(place).get().lowWatermark();
      case "deleteTopic" -> admin.deleteTopics(topics).all().get();
      case "groups" ->
          admin.listGroups().all().get().stream().map(each -> each.groupId()).toList();
      case "describeGroup" -> {
        var found = admin.describeConsumerGroups(groups).all().get().get(request.group);
        yield Map.of("state", found.groupState().toString(), "members", found.members().size());
      }
      case "committed" ->
          admin.listConsumerGroupOffsets(request.group).partitionsToOffsetAndMetadata().get()
              .entrySet().stream()
              .collect(Collectors.toMap(
                  each -> "" + each.getKey().partition(), each -> each.getValue().offset()));
      case "deleteGroup" -> admin.deleteConsumerGroups(groups).all().get();
      case "beginTransaction" -> {
        send(begin(request.id), request);
        yield null;
      }
      case "endTransaction" -> end(request);
      case "consumeInTransaction" -> consumeInTransaction(request);
      case "openTransactions" -> {
        var open = new ListTransactionsOptions().filterStates(List.of(TransactionState.ONGOING));
        yield admin.listTransactions(open).all().get().stream()
            .map(each -> each.transactionalId()).toList();
      }
      case "describeTransaction" -> {
        var found = admin.describeTransactions(List.of(request.id)).description(request.id).get();
        var partitions = found.topicPartitions().stream().map(Object::toString).toList();
        yield Map.of("state", found.state().toString(), "partitions", partitions);
      }
      default -> throw new IllegalArgumentException(request.action);
    };
  }

  private List<Long> produce(Request request) throws Exception {
    var producer = producers.computeIfAbsent(
        request.compression + request.idempotent,
        key -> {
          var settings = new HashMap<>(servers);
          settings.put("enable.idempotence", request.idempotent);
          settings.put("max.request.size", 16 << 20);
          if (request.compression != null) settings.put("compression.type", request.compression);
          return new KafkaProducer<>(
              settings, new ByteArraySerializer(), new ByteArraySerializer());
        });
    return send(producer, request);
  }

  private List<Long> send(KafkaProducer<byte[], byte[]> producer, Request request)
      throws Exception {
    var sent = new ArrayList<Future<RecordMetadata>>();
    for (var data : request.records) {
      var record = new ProducerRecord<>(
          request.topic, data.partition, data.timestamp, bytes(data.key), bytes(data.value));
      for (var header : Optional.ofNullable(data.headers).orElse(List.of())) {
        record.headers().add(header.get(0), bytes(header.get(1)));
      }
      sent.add(producer.send(record));
    }
    var offsets = new ArrayList<Long>();
    for (var each : sent) offsets.add(each.get().offset());
    return offsets;
  }

  private KafkaProducer<byte[], byte[]> begin(String id) {
    var producer = producers.computeIfAbsent(id, key -> {
      var settings = new HashMap<>(servers);
      settings.put("transactional.id", id);
      var made =
          new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
      made.initTransactions();
      return made;
    });
    producer.beginTransaction();
    return producer;
  }

  private Object end(Request request) {
    if (request.commits) producers.get(request.id).commitTransaction();
    else producers.get(request.id).abortTransaction();
    return null;
  }

  private long consumeInTransaction(Request request) {
    try (var consumer = consumer(Map.of("group.id", request.group))) {
      consumer.subscribe(List.of(request.topic));
      var records = consumer.poll(POLL_TIMEOUT);
      begin(request.id).sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
      end(request);
      return records.iterator().next().offset();
    }
  }

  private KafkaConsumer<byte[], byte[]> consumer(Map<String, Object> more) {
    var settings = new HashMap<>(servers);
    settings.put("enable.auto.commit", false);
    settings.put("auto.offset.reset", "earliest");
    settings.putAll(more);
    return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
  }

  private List<Data> read(TopicPartition place, long offset, int count) {
    try (var consumer = consumer(Map.of("isolation.level", "read_committed"))) {
      consumer.assign(List.of(place));
      consumer.seek(place, offset);
      var records = new ArrayList<Data>();
      while (records.size() < count) {
        for (var record : consumer.poll(POLL_TIMEOUT)) {
          if (records.size() < count) records.add(data(record));
        }
      }
      return records;
    }
  }

  private Long offsetAt(TopicPartition place, long timestamp) {
    try (var consumer = consumer(Map.of())) {
      var found = consumer.offsetsForTimes(Map.of(place, timestamp)).get(place);
      return found == null ? null : found.offset();
    }
  }

  private Object join(Request request) {
    var settings = new HashMap<String, Object>();
    settings.put("group.id", request.group);
    if (request.protocol.equals("consumer")) {
      settings.put("group.protocol", "consumer");
    } else {
      var isEager = request.protocol.equals("eager");
      var assignor = isEager ? "RangeAssignor" : "CooperativeStickyAssignor";
      settings.put(
          "partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
      settings.put("group.protocol", "classic");
      settings.put("session.timeout.ms", 6000);
      settings.put("heartbeat.interval.ms", 500);
    }
    member = consumer(settings);
    if (request.isPattern) member.subscribe(new SubscriptionPattern(request.topic));
    else member.subscribe(List.of(request.topic));
    return null;
  }

  private Object poll(int ms) {
    try {
      // What the last answer had is processed.
      member.commitSync();
    } catch (org.apache.kafka.clients.consumer.CommitFailedException
        | org.apache.kafka.common.errors.RebalanceInProgressException exception) {
      // Those that have the partitions now read it again.
      System.err.println(exception);
    }
    var records = new ArrayList<Data>();
    for (var record : member.poll(Duration.ofMillis(ms))) records.add(data(record));
    var partitions = member.assignment().stream().map(TopicPartition::partition).sorted().toList();
    return Map.of("records", records, "partitions", partitions);
  }

  /** Sends a record every 10 ms. */
  private Gaps sendFor(String topic, int ms) throws Exception {
    var gaps = new Gaps();
    try (var producer =
        new KafkaProducer<>(servers, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (var endNs = System.nanoTime() + ms * 1_000_000L; System.nanoTime() < endNs; ) {
        producer.send(
            new ProducerRecord<>(topic, new byte[] {'x'}),
            (metadata, exception) -> {
              if (exception == null) gaps.news();
              else gaps.failed++;
            });
        Thread.sleep(10);
      }
    }
    return gaps;
  }

  /** Measures the longest time without news. */
  private static class Gaps {
    public double longestMs;
    public int failed;
    public long firstMs;
    public long lastMs;

    private synchronized void news() {
      var nowMs = System.currentTimeMillis();
      if (firstMs == 0) firstMs = nowMs;
      else longestMs = Math.max(longestMs, nowMs - lastMs);
      lastMs = nowMs;
    }
  }

  private static Data data(ConsumerRecord<byte[], byte[]> record) {
    var headers = new ArrayList<List<String>>();
    for (var header : record.headers()) {
      var pair = new ArrayList<String>();
      pair.add(header.key());
      pair.add(text(header.value()));
      headers.add(pair);
    }
    return new Data(
        record.partition(), record.offset(), record.timestamp(),
        text(record.key()), text(record.value()), headers);
  }

  /** In JSON, each character of a string is one byte. */
  private static byte[] bytes(String text) {
    return text == null ? null : text.getBytes(StandardCharsets.ISO_8859_1);
  }

  private static String text(byte[] bytes) {
    return bytes == null ? null : new String(bytes, StandardCharsets.ISO_8859_1);
  }
}
