import java.io.BufferedReader;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of a group of Kafka, with the input and the events of `test/faults/chaos/group-instance.ts`.
 * Arguments: the file for events, the brokers, the topic, the group, and settings of the consumer.
 */
class GroupInstance {
  private final FileOutputStream events;

  private GroupInstance(String file) throws IOException {
    events = new FileOutputStream(file, true);
  }

  public static void main(String[] arguments) throws Exception {
    var topic = arguments[2];
    var settings = new Properties();
    settings.put("bootstrap.servers", arguments[1]);
    settings.put("group.id", arguments[3]);
    settings.put("auto.offset.reset", "earliest");
    for (int at = 4; at < arguments.length; at++) {
      var setting = arguments[at].split("=", 2);
      settings.put(setting[0], setting[1]);
    }
    var input = new BufferedReader(new InputStreamReader(System.in));
    var instance = new GroupInstance(arguments[0]);
    try (var consumer =
        new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      // It is connected, like a member of Relevo.
      consumer.partitionsFor(topic);
      instance.tell("ready", "");
      input.readLine();
      instance.tell("joins", "");
      consumer.subscribe(List.of(topic));
      while (!input.ready()) {
        for (var record : consumer.poll(Duration.ofMillis(100))) {
          var place = " " + record.partition() + " " + record.offset();
          instance.tell("got", place + " " + record.key() + " " + record.value());
        }
      }
    }
    instance.tell("left", "");
  }

  /** Written at once, so that nothing is missing when the process is killed. */
  private void tell(String what, String facts) throws IOException {
    // The clock of process.hrtime.
    var line = what + " " + System.nanoTime() / 1e6 + facts + "\n";
    events.write(line.getBytes(StandardCharsets.US_ASCII));
  }
}
