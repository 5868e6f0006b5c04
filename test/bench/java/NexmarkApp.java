import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.api.*;

/** The queries of streams/nexmark-app.mjs in Kafka Streams, with the same arguments and commands. */
public class NexmarkApp {
  // Jackson fills fields faster than it calls the constructors of records.
  public static class Person {
    public long id, dateTime;
    public String name, city, state, email, creditCard, extra;
  }

  public static class Auction {
    public long id, initialBid, reserve, expires, seller, category, dateTime;
    public String itemName, description, extra;
  }

  public static class Bid {
    public long auction, price, bidder, dateTime;
    public String extra;
  }

  public record Offer(long auction, long price) {}
  public record Seller(String name, String city, String state) {}
  public record Suggestion(String name, String city, String state, long auction) {}
  public record Count(String key, long start, long end, long value) {}

  static final ObjectMapper JSON = new ObjectMapper();
  static final Serde<String> TEXT = Serdes.String();
  static final Set<String> LOCAL = Set.of("OR", "ID", "CA");
  static final Duration TEN_S = Duration.ofSeconds(10), TWO_S = Duration.ofSeconds(2);
  static volatile CountDownLatch firstRecord;

  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String id; (id = input.readLine()) != null; ) {
      var settings = new Properties();
      settings.putAll(Map.of("application.id", id, "bootstrap.servers", args[1], "state.dir", args[3],
          "dsl.store.suppliers.class", "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$"
              + (args[2].equals("disk") ? "RocksDB" : "InMemory") + "DslStoreSuppliers",
          "processing.guarantee", "exactly_once_v2", "commit.interval.ms", 100,
          "producer.batch.size", 262_144, "consumer.receive.buffer.bytes", -1));
      var builder = new StreamsBuilder(new TopologyConfig(new StreamsConfig(settings)));
      switch (args[0]) {
        case "q2" -> q2(builder).to(id, Produced.with(TEXT, json(Offer.class)));
        case "q3" -> q3(builder).to(id, Produced.with(TEXT, json(Suggestion.class)));
        case "q5" -> q5(builder).to(id, Produced.with(TEXT, json(Count.class)));
        default -> q11(builder).to(id, Produced.with(TEXT, json(Count.class)));
      }
      firstRecord = new CountDownLatch(1);
      try (var streams = new KafkaStreams(builder.build(), settings)) {
        streams.setUncaughtExceptionHandler(error -> {
          error.printStackTrace();
          Runtime.getRuntime().halt(1);
          return null;
        });
        streams.start();
        firstRecord.await();
        System.out.println(ProcessHandle.current().pid());
        input.readLine();
      }
      System.out.println("closed");
    }
  }

  static KStream<String, Offer> q2(StreamsBuilder builder) {
    return source(builder, "q2-bids", Bid.class)
        .filter((key, bid) -> bid.auction % 123 == 0)
        .mapValues(bid -> new Offer(bid.auction, bid.price));
  }

  static KStream<String, Suggestion> q3(StreamsBuilder builder) {
    var sellers = source(builder, "q3-persons", Person.class)
        .filter((key, person) -> LOCAL.contains(person.state))
        .mapValues(person -> new Seller(person.name, person.city, person.state))
        .toTable(Materialized.with(TEXT, json(Seller.class)));
    return source(builder, "q3-auctions", Auction.class)
        .filter((key, auction) -> auction.category == 10)
        .map((key, auction) -> KeyValue.pair(String.valueOf(auction.seller), auction.id))
        .join(sellers, (auction, seller) -> new Suggestion(seller.name, seller.city, seller.state, auction),
            Joined.with(TEXT, Serdes.Long(), null));
  }

  static KStream<String, Count> q5(StreamsBuilder builder) {
    var counts = source(builder, "q5-bids", Bid.class)
        .map((key, bid) -> KeyValue.pair(String.valueOf(bid.auction), ""))
        .groupByKey(Grouped.with(TEXT, TEXT))
        .windowedBy(TimeWindows.ofSizeWithNoGrace(TEN_S).advanceBy(TWO_S))
        .count();
    var hottest = whenClosed(counts).map(NexmarkApp::count)
        .processValues(AtWindowEnd::new)
        .groupBy((key, count) -> String.valueOf(count.end), Grouped.with(TEXT, json(Count.class)))
        .windowedBy(TimeWindows.ofSizeWithNoGrace(TWO_S))
        .reduce((a, b) -> a.value > b.value || (a.value == b.value && Long.parseLong(a.key) < Long.parseLong(b.key)) ? a : b);
    return whenClosed(hottest).selectKey((window, count) -> window.key());
  }

  static KStream<String, Count> q11(StreamsBuilder builder) {
    var counts = source(builder, "q11-bids", Bid.class)
        .map((key, bid) -> KeyValue.pair(String.valueOf(bid.bidder), ""))
        .groupByKey(Grouped.with(TEXT, TEXT))
        .windowedBy(SessionWindows.ofInactivityGapWithNoGrace(TEN_S))
        .count();
    return whenClosed(counts).map(NexmarkApp::count);
  }

  static class AtWindowEnd extends ContextualFixedKeyProcessor<String, Count, Count> {
    public void process(FixedKeyRecord<String, Count> record) {
      context().forward(record.withTimestamp(record.value().end - 1));
    }
  }

  static <V> KStream<Windowed<String>, V> whenClosed(KTable<Windowed<String>, V> table) {
    return table.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded())).toStream();
  }

  static KeyValue<String, Count> count(Windowed<String> of, Long value) {
    return KeyValue.pair(of.key(), new Count(of.key(), of.window().start(), of.window().end(), value));
  }

  static <V> KStream<String, V> source(StreamsBuilder builder, String topic, Class<V> type) {
    return builder.stream(topic, Consumed.with(TEXT, json(type)).withTimestampExtractor((record, unused) -> {
      firstRecord.countDown();
      return record.timestamp();
    }));
  }

  static <V> Serde<V> json(Class<V> type) {
    var reader = JSON.readerFor(type);
    var writer = JSON.writerFor(type);
    return Serdes.serdeFrom((topic, value) -> {
      try {
        return value == null ? null : writer.writeValueAsBytes(value);
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }, (topic, bytes) -> {
      try {
        return bytes == null ? null : reader.<V>readValue(bytes);
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    });
  }
}
