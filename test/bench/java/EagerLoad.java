import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.StringReader;
import java.time.Duration;
import java.util.Properties;
import java.util.Random;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Like `eager-load.ts`, with Kafka's clients. Argument: the text of their properties. */
class EagerLoad {
  private static final Properties settings = new Properties();
  private static volatile boolean isRunning;
  private static long records;
  private static long lastNs;

  public static void main(String[] arguments) throws Exception {
    settings.load(new StringReader(arguments[0]));
    settings.put("batch.size", "65536");
    settings.put("linger.ms", "5");
    // As in Kafka's ConsumerPerformance.
    settings.put("receive.buffer.bytes", "2097152");
    settings.put("check.crcs", "false");
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
    var input = new BufferedReader(new InputStreamReader(System.in));
    Thread load = null;
    for (var line = input.readLine(); line != null; line = input.readLine()) {
      var words = line.split(" ");
      isRunning = !line.equals("stop");
      switch (words[0]) {
        case "produce" -> (load = new Thread(() -> produce(words[1]))).start();
        case "consume" -> (load = new Thread(() -> consume(words[1]))).start();
        case "stop" -> load.join();
      }
      System.out.println(progress());
    }
    System.exit(0);
  }

  private static void produce(String topic) {
    var value = new byte[1024];
    new Random().nextBytes(value);
    var bytes = new ByteArraySerializer();
    try (var producer = new KafkaProducer<>(settings, bytes, bytes)) {
      while (isRunning) {
        producer.send(new ProducerRecord<>(topic, value), (receipt, error) -> {
          if (error != null) fail(error);
          count(1);
        });
      }
    }
  }

  private static void consume(String topic) {
    var bytes = new ByteArrayDeserializer();
    try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
      var partitions = consumer.partitionsFor(topic).stream()
          .map(one -> new TopicPartition(topic, one.partition())).toList();
      var ends = consumer.endOffsets(partitions);
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      while (isRunning) {
        var polled = consumer.poll(Duration.ofMillis(100));
        if (!polled.isEmpty()) count(polled.count());
        for (var partition : polled.partitions()) {
          if (consumer.position(partition) >= ends.get(partition)) consumer.seek(partition, 0);
        }
      }
    }
  }

  private static synchronized void count(int more) {
    records += more;
    lastNs = System.nanoTime();
  }

  private static synchronized String progress() {
    return records + " " + lastNs / 1e6;
  }

  private static void fail(Throwable error) {
    error.printStackTrace();
    System.exit(1);
  }
}
