import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;

/**
 * Creates and deletes topics, without the seconds that a new JVM needs each time. Answers each line
 * of its input with "done":
 *
 * <pre>
 * BOOTSTRAP create TOPIC PARTITIONS REPLICAS [SETTING=VALUE ...]
 * BOOTSTRAP delete TOPIC
 * </pre>
 */
public class Topics {
  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] words = line.split(" ");
      try (Admin admin = Admin.create(Map.of("bootstrap.servers", words[0]))) {
        if (words[1].equals("create")) admin.createTopics(List.of(topicOf(words))).all().get();
        else admin.deleteTopics(List.of(words[2])).all().get();
      }
      System.out.println("done");
    }
  }

  private static NewTopic topicOf(String[] words) {
    var settings = new HashMap<String, String>();
    for (int at = 5; at < words.length; at++) {
      String[] setting = words[at].split("=", 2);
      settings.put(setting[0], setting[1]);
    }
    return new NewTopic(words[2], Integer.parseInt(words[3]), Short.parseShort(words[4]))
        .configs(settings);
  }
}
