import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * The input of a Nexmark query, and the results that it must give. Arguments: QUERY RECORDS SEED. Commands:
 *
 *   write BROKERS          writes the kinds of events that the query reads to QUERY-persons, -auctions and -bids
 *   await BROKERS TOPIC    reads committed results until there are as many as expected
 *   check                  reads the rest, and compares; prints the number of results
 *
 * Each 5 ms of event time have a person, 3 auctions and 46 bids. Half of the bids are for a hot auction, and three of four
 * bidders and sellers are a hot person. The others are among the latest 100 auctions and 1,000 persons.
 */
public class NexmarkData {
  static final long START_MS = 1_700_000_000_000L;
  static final long WAIT_MS_MAX = 180_000;
  static final int FIRST_ID = 1000;
  static final String[] STATES = {"OR", "ID", "CA", "AZ", "WA", "WY"};

  final String query;
  final Random random;
  final KafkaProducer<String, String> producer;
  final AtomicReference<Exception> failure = new AtomicReference<>();
  final List<String> results = new ArrayList<>();
  final Map<Integer, String> localSellers = new HashMap<>();
  final Map<Long, TreeMap<Integer, Integer>> bidsByWindowEnd = new HashMap<>();
  final Map<Integer, Session> sessions = new HashMap<>();
  int written;

  record Session(long start, long end, int bids) {}

  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    List<String> expected = List.of();
    Output output = null;
    for (String line; (line = input.readLine()) != null; System.out.println(expected.size())) {
      String[] words = line.split(" ");
      switch (words[0]) {
        case "write" -> expected = new NexmarkData(args[0], Long.parseLong(args[2]), words[1]).write(Integer.parseInt(args[1]));
        case "await" -> (output = new Output(words[1], words[2])).await(expected.size());
        default -> output.check(expected);
      }
    }
  }

  NexmarkData(String query, long seed, String brokers) {
    this.query = query;
    random = new Random(seed);
    Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "batch.size", 65536, "linger.ms", 100,
        "max.in.flight.requests.per.connection", 1);
    producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
  }

  List<String> write(int records) throws Exception {
    long time = START_MS;
    for (int round = 0; written < records; round++, time += 5) {
      if (query.equals("q3")) {
        person(FIRST_ID + round, time);
        for (int i = 0; i < 3; i++) auction(FIRST_ID + 3 * round + i, pick(round, 0.75, 1000), time + 1);
      } else {
        for (int i = 4; i < 50; i++) bid(pick(3 * round + 2, 0.5, 100), pick(round, 0.75, 1000), time + i / 10);
      }
    }
    // Bids with the id 0 close all windows. Their own windows are not compared.
    if (!query.equals("q3")) for (int minute = 1; minute <= 3; minute++) bid(0, 0, time + minute * 60_000);
    producer.close();
    if (failure.get() != null) throw failure.get();
    sessions.forEach(this::closeSession);
    bidsByWindowEnd.forEach((end, counts) -> {
      var hottest = Collections.max(counts.entrySet(), Map.Entry.comparingByValue());
      results.add(windowJson(hottest.getKey(), end - 10_000, end, hottest.getValue()));
    });
    Collections.sort(results);
    return results;
  }

  int pick(int latest, double hotShare, int active) {
    return FIRST_ID + (random.nextDouble() < hotShare ? latest / 100 * 100 : latest - random.nextInt(Math.min(active, latest + 1)));
  }

  void person(int id, long time) {
    int state = random.nextInt(STATES.length);
    String place = "\"name\":" + text(12) + ",\"city\":" + text(9) + ",\"state\":\"" + STATES[state] + "\"";
    send("persons", String.valueOf(id), time, "{\"id\":" + id + "," + place + ",\"email\":" + text(17) + ",\"creditCard\":" + text(19), 130);
    if (state < 3) localSellers.put(id, place);
  }

  void auction(int id, int seller, long time) {
    int category = 10 + random.nextInt(5);
    send("auctions", null, time, "{\"id\":" + id + ",\"itemName\":" + text(20) + ",\"description\":" + text(100) + ",\"initialBid\":" + price()
        + ",\"reserve\":" + price() + ",\"expires\":" + (time + 10_000) + ",\"seller\":" + seller + ",\"category\":" + category, 330);
    if (category == 10 && localSellers.containsKey(seller)) results.add("{" + localSellers.get(seller) + ",\"auction\":" + id + "}");
  }

  void bid(int auction, int bidder, long time) {
    String offer = "{\"auction\":" + auction + ",\"price\":" + price();
    send("bids", null, time, offer + ",\"bidder\":" + bidder, 68);
    if (query.equals("q2") && auction % 123 == 0) results.add(offer + "}");
    if (query.equals("q5") && auction != 0) {
      for (long end = time / 2000 * 2000 + 2000; end <= time + 10_000; end += 2000)
        bidsByWindowEnd.computeIfAbsent(end, unused -> new TreeMap<>()).merge(auction, 1, Integer::sum);
    }
    if (query.equals("q11") && bidder != 0) {
      Session last = sessions.get(bidder);
      boolean continues = last != null && time - last.end <= 10_000;
      if (last != null && !continues) closeSession(bidder, last);
      sessions.put(bidder, continues ? new Session(last.start, time, last.bids + 1) : new Session(time, time, 1));
    }
  }

  void closeSession(int bidder, Session session) {
    results.add(windowJson(bidder, session.start, session.end, session.bids));
  }

  static String windowJson(int key, long start, long end, int value) {
    return "{\"key\":\"" + key + "\",\"start\":" + start + ",\"end\":" + end + ",\"value\":" + value + "}";
  }

  void send(String kind, String key, long time, String fields, int padding) {
    String json = fields + ",\"dateTime\":" + time + ",\"extra\":" + text(padding) + "}";
    producer.send(new ProducerRecord<>(query + "-" + kind, 0, time, key, json), (unused, error) -> failure.compareAndSet(null, error));
    written++;
  }

  long price() {
    return Math.round(100 * Math.pow(10, 6 * random.nextDouble()));
  }

  String text(int length) {
    var letters = new SplittableRandom(random.nextLong());
    char[] text = new char[length];
    for (int i = 0; i < length; i++) text[i] = (char) ('a' + letters.nextInt(16));
    return '"' + new String(text) + '"';
  }

  static class Output {
    final List<String> seen = new ArrayList<>();
    final long deadline = System.currentTimeMillis() + WAIT_MS_MAX;
    final TopicPartition partition;
    final KafkaConsumer<String, String> consumer;

    Output(String brokers, String topic) {
      partition = new TopicPartition(topic, 0);
      Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "isolation.level", "read_committed", "fetch.max.wait.ms", 50);
      consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
      consumer.assign(List.of(partition));
      consumer.seek(partition, 0);
    }

    void await(int count) {
      while (seen.size() < count) poll();
    }

    void check(List<String> expected) {
      for (long end = consumer.endOffsets(List.of(partition)).get(partition); consumer.position(partition) < end; ) poll();
      consumer.close();
      Collections.sort(seen);
      int at = Arrays.mismatch(seen.toArray(), expected.toArray());
      if (at >= 0) throw new IllegalStateException(partition + " has " + seen.get(at) + ", expected: " + (at < expected.size() ? expected.get(at) : "no more"));
    }

    void poll() {
      if (System.currentTimeMillis() > deadline) throw new IllegalStateException(partition + " has only " + seen.size() + " results");
      for (var record : consumer.poll(Duration.ofMillis(100))) if (!record.value().startsWith("{\"key\":\"0\"")) seen.add(record.value());
    }
  }
}
