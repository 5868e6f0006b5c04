import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;

/** Reads `orders` as a member of a classic group, until its input ends. */
class JavaMember {
  public static void main(String[] arguments) throws Exception {
    var settings = new Properties();
    settings.put("bootstrap.servers", arguments[0]);
    settings.put("group.id", arguments[1]);
    settings.put("client.id", arguments[2]);
    settings.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer."
        + (arguments[3].equals("eager") ? "RangeAssignor" : "CooperativeStickyAssignor"));
    if (arguments.length > 4) settings.put("group.instance.id", arguments[4]);
    settings.put("group.protocol", "classic");
    settings.put("session.timeout.ms", "6000");
    settings.put("heartbeat.interval.ms", "2000");
    settings.put("max.poll.interval.ms", "10000");
    settings.put("auto.commit.interval.ms", "3000");
    settings.put("key.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer");
    settings.put("value.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer");
    try (var consumer = new KafkaConsumer<byte[], byte[]>(settings)) {
      consumer.subscribe(List.of("orders"));
      while (System.in.available() == 0) consumer.poll(Duration.ofMillis(100));
    }
  }
}
