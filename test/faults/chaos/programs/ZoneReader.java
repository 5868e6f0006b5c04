import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints `offset:value` for each record, without the filler. Arguments: brokers, topic, rack, client id. */
class ZoneReader {
  public static void main(String[] arguments) {
    var consumer = new KafkaConsumer<>(
        Map.<String, Object>of(
            "bootstrap.servers", arguments[0],
            "client.rack", arguments[2],
            "client.id", arguments[3],
            "auto.offset.reset", "earliest"),
        new StringDeserializer(), new StringDeserializer());
    consumer.assign(consumer.partitionsFor(arguments[1]).stream()
        .map(each -> new TopicPartition(each.topic(), each.partition())).toList());
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        System.out.println(record.offset() + ":" + record.value().replaceFirst("x+$", ""));
      }
    }
  }
}
