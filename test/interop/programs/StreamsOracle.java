import static java.time.Duration.ofMillis;

import com.fasterxml.jackson.databind.*;
import java.util.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;

/**
 * The topologies of streams/topologies.ts in Kafka Streams. Reads a JSON list of runs, each with a
 * topology and turns of input records, and prints the outputs of each. Argument: a state directory.
 */
public class StreamsOracle {
  record Output(int turn, String key, String value, long timestamp) {}

  static final Grouped<String, String> TEXTS = Grouped.with(Serdes.String(), Serdes.String());
  static final ValueJoiner<String, String, String> PAIR = (left, right) -> left + "&" + right;
  static final Reducer<String> REDUCE = (sum, value) -> sum + "+" + value;
  static final Aggregator<String, String, String> ADD = (key, value, sum) -> sum + key + value;

  public static void main(String[] args) throws Exception {
    var config = new Properties();
    config.put("state.dir", args[0]);
    config.put("default.key.serde", Serdes.StringSerde.class);
    config.put("default.value.serde", Serdes.StringSerde.class);
    config.put("statestore.cache.max.bytes", 0);
    config.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
    // By default, "no match" also waits for the wall clock.
    config.put(StreamsConfig.InternalConfig.EMIT_INTERVAL_MS_KSTREAMS_OUTER_JOIN_SPURIOUS_RESULTS_FIX, 0L);
    var json = new ObjectMapper();
    var results = new ArrayList<List<Output>>();
    for (var run : json.readTree(System.in)) results.add(run(run, config));
    json.writeValue(System.out, results);
  }

  static List<Output> run(JsonNode run, Properties config) {
    var builder = new StreamsBuilder();
    build(builder, run.get("topology")).mapValues(value -> Objects.toString(value, null))
        .to("out", Produced.with(Serdes.String(), Serdes.String()));
    var outputs = new ArrayList<Output>();
    try (var driver = new TopologyTestDriver(builder.build(), config)) {
      var out = driver.createOutputTopic("out", new StringDeserializer(), new StringDeserializer());
      for (int turn = 0; turn < run.get("turns").size(); turn++) {
        for (var input : run.get("turns").get(turn))
          driver.createInputTopic(input.get("topic").asText(), new StringSerializer(), new StringSerializer())
              .pipeInput(input.get("key").textValue(), input.get("value").textValue(), input.get("timestamp").asLong());
        for (var record : out.readRecordsToList())
          outputs.add(new Output(turn, record.key(), record.value(), record.timestamp()));
      }
    }
    return outputs;
  }

  static KStream<String, ?> build(StreamsBuilder builder, JsonNode topology) {
    var step = topology.get("step").asText();
    var form = topology.path("form").asText();
    if (step.equals("table")) return table(builder, form).toStream();
    KStream<String, String> a = builder.stream("a");
    return switch (step) {
      case "copy" -> a;
      case "map", "mapAsync" -> a.mapValues((key, value) -> key + ":" + value);
      case "filter" -> a.filter((key, value) -> mod(value, 2) == 0);
      case "flatMap" -> a.flatMapValues(value -> List.of(value + "x", value + "y").subList(0, mod(value, 3)));
      case "keyBy" -> a.selectKey((key, value) -> "k" + mod(value, 3));
      case "merge" -> a.merge(builder.stream("b"));
      case "branch" -> a.split(Named.as("is-"))
          .branch((key, value) -> mod(value, 2) == 0, Branched.as("even"))
          .branch((key, value) -> mod(value, 3) == 0, Branched.as("third"))
          .defaultBranch(Branched.as("rest")).entrySet().stream()
          .map(branch -> branch.getValue().mapValues(value -> value + " " + branch.getKey()))
          .reduce(KStream::merge).orElseThrow();
      case "toTable" -> a.selectKey((key, value) -> "k" + mod(value, 3)).toTable().toStream();
      case "process" -> a.process(Reminders::new);
      case "groupByKey" -> aggregate(a.groupByKey(TEXTS), form, topology.get("window"));
      case "groupBy" -> aggregate(a.groupBy((key, value) -> "k" + mod(value, 3), TEXTS), form, topology.get("window"));
      case "lookup" -> form.equals("join")
          ? a.join(builder.<String, String>table("b"), PAIR)
          : a.leftJoin(builder.<String, String>table("b"), PAIR);
      case "within" -> {
        KStream<String, String> b = builder.stream("b");
        var window = JoinWindows
            .ofTimeDifferenceAndGrace(ofMillis(topology.get("after").asLong()), ofMillis(topology.get("grace").asLong()))
            .before(ofMillis(topology.get("before").asLong()));
        yield switch (form) {
          case "join" -> a.join(b, PAIR, window);
          case "leftJoin" -> a.leftJoin(b, PAIR, window);
          default -> a.outerJoin(b, PAIR, window);
        };
      }
      default -> throw new IllegalArgumentException(step);
    };
  }

  static KTable<String, String> table(StreamsBuilder builder, String form) {
    KTable<String, String> a = builder.table("a");
    return switch (form) {
      case "copy" -> a;
      case "map" -> a.mapValues((key, value) -> key + ":" + value);
      case "filter" -> a.filter((key, value) -> mod(value, 2) == 0);
      case "join" -> a.join(builder.table("b"), PAIR);
      case "leftJoin" -> a.leftJoin(builder.table("b"), PAIR);
      case "outerJoin" -> a.outerJoin(builder.table("b"), PAIR);
      case "chain" -> a.filter((key, value) -> mod(value, 2) == 0)
          .outerJoin(builder.<String, String>table("b"), PAIR).join(builder.table("c"), PAIR);
      default -> throw new IllegalArgumentException(form);
    };
  }

  static KStream<String, ?> aggregate(KGroupedStream<String, String> grouped, String form, JsonNode window) {
    if (window == null) return switch (form) {
      case "count" -> grouped.count().toStream();
      case "reduce" -> grouped.reduce(REDUCE).toStream();
      default -> grouped.aggregate(() -> "", ADD).toStream();
    };
    var size = ofMillis(window.get("size").asLong());
    var grace = ofMillis(window.get("grace").asLong());
    KTable<Windowed<String>, ?> sums;
    if (window.get("kind").asText().equals("session")) {
      var sessions = grouped.windowedBy(SessionWindows.ofInactivityGapAndGrace(size, grace));
      // The store keeps exactly the open sessions.
      var store = Stores.inMemorySessionStore("sums", size.plus(grace).plusMillis(1));
      sums = switch (form) {
        case "count" -> sessions.count(Materialized.as(store));
        case "reduce" -> sessions.reduce(REDUCE, Materialized.as(store));
        default -> sessions.aggregate(() -> "", ADD, (key, earlier, later) -> earlier + later, Materialized.as(store));
      };
    } else {
      var every = ofMillis(window.path("every").asLong(size.toMillis()));
      var windows = grouped.windowedBy(TimeWindows.ofSizeAndGrace(size, grace).advanceBy(every));
      sums = switch (form) {
        case "count" -> windows.count();
        case "reduce" -> windows.reduce(REDUCE);
        default -> windows.aggregate(() -> "", ADD);
      };
    }
    if (window.get("emit").asText().equals("final"))
      sums = sums.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()));
    return sums.toStream().map((key, sum) ->
        KeyValue.pair(key.key(), key.window().start() + " " + key.window().end() + " " + sum));
  }

  static int mod(String value, int divisor) {
    return value == null ? 0 : Integer.parseInt(value) % divisor;
  }

  /** Kafka Streams has no timers for keys, so a punctuator looks for those that are due. */
  static class Reminders extends ContextualProcessor<String, String, String, String> {
    final Map<String, Long> lastTimers = new HashMap<>();
    final TreeMap<Long, Set<String>> timers = new TreeMap<>();

    @Override
    public void init(ProcessorContext<String, String> context) {
      super.init(context);
      context.schedule(ofMillis(1), PunctuationType.STREAM_TIME, now -> {
        var due = timers.headMap(now, true);
        due.forEach((time, keys) -> keys.forEach(key ->
            context.forward(new Record<>(key, "timer " + lastTimers.remove(key), time))));
        due.clear();
      });
    }

    @Override
    public void process(Record<String, String> record) {
      if (record.key() == null || record.key().startsWith("tick")) return;
      long time = record.timestamp() + 60;
      var last = lastTimers.put(record.key(), time);
      if (last != null && mod(record.value(), 2) == 0) timers.get(last).remove(record.key());
      timers.computeIfAbsent(time, any -> new TreeSet<>()).add(record.key());
      context().forward(record.withValue("record " + last));
    }
  }
}
