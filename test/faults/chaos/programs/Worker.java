import java.io.PrintStream;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A worker with Kafka's share consumer. Arguments: brokers, topic, group, ms per job, events file.
 * `../deliveries.ts` describes the jobs and the events.
 */
class Worker {
  public static void main(String[] arguments) throws Exception {
    var consumer = new KafkaShareConsumer<>(
        Map.<String, Object>of(
            "bootstrap.servers", arguments[0],
            "group.id", arguments[2],
            "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", "record_limit",
            "max.poll.records", 100),
        new StringDeserializer(), new StringDeserializer());
    var workMs = Long.parseLong(arguments[3]);
    var events = new PrintStream(arguments[4]);
    consumer.subscribe(List.of(arguments[1]));
    System.out.println("ready");

    for (var delivery = 0; ; ) {
      var jobs = consumer.poll(Duration.ofSeconds(1));
      for (var job : jobs) {
        var startMs = clockMs();
        var plan = job.value().split(" ");
        var attempt = job.deliveryCount().orElseThrow();
        Thread.sleep(workMs);
        var action = attempt <= Integer.parseInt(plan[1]) ? "release" : plan[2];
        events.print(action + " " + plan[0] + " " + attempt + " " + startMs + " " + clockMs() + "\n");
        consumer.acknowledge(job, AcknowledgeType.valueOf(action.toUpperCase(Locale.ROOT)));
      }
      events.flush();
      // The client repeats acknowledgements, so no error proves that the first try had no effect.
      var confirmed = new HashSet<Integer>();
      consumer.commitSync().forEach((partition, error) -> {
        if (error.isEmpty()) confirmed.add(partition.partition());
        else System.err.println(error.get());
      });
      for (var job : jobs) {
        if (confirmed.contains(job.partition())) events.print("confirmed " + delivery + "\n");
        delivery++;
      }
    }
  }

  private static double clockMs() {
    return System.nanoTime() / 1e6;
  }
}
