import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Copies a topic with Kafka's own clients, with the consumer protocol and transaction.version 2.
 * Arguments: brokers, input, output, group, timeout in ms, transactional id.
 */
class Processor {
  /** Every so many transactions, one is aborted on purpose. */
  private static final int ABORT_EVERY = 10;

  public static void main(String[] arguments) {
    var consumer = new KafkaConsumer<>(
        Map.<String, Object>of(
            "bootstrap.servers", arguments[0],
            "group.id", arguments[3],
            "group.protocol", "consumer",
            "isolation.level", "read_committed",
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false),
        new StringDeserializer(), new StringDeserializer());
    var producer = new KafkaProducer<>(
        Map.<String, Object>of(
            "bootstrap.servers", arguments[0],
            "transaction.timeout.ms", arguments[4],
            "transactional.id", arguments[5]),
        new StringSerializer(), new StringSerializer());
    producer.initTransactions();
    consumer.subscribe(List.of(arguments[1]), new Listener());
    System.out.println("ready");

    for (var count = 1; ; count++) {
      var records = consumer.poll(Duration.ofSeconds(1));
      if (records.isEmpty()) continue;
      try {
        producer.beginTransaction();
        for (var record : records) {
          producer.send(new ProducerRecord<>(arguments[2], record.key(), record.value()));
        }
        producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
        if (count % ABORT_EVERY != 0) {
          producer.commitTransaction();
          continue;
        }
        producer.flush();
      } catch (KafkaException exception) {
        exception.printStackTrace();
      }
      // After a fatal error, this throws and ends the process.
      producer.abortTransaction();
      consumer.committed(consumer.assignment()).forEach((partition, committed) ->
          consumer.seek(partition, committed == null ? 0 : committed.offset()));
    }
  }

  /** With a listener, partitions are only given up inside `poll`, and so between transactions. */
  private static class Listener implements ConsumerRebalanceListener {
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
  }
}
