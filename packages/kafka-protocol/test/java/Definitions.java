import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;

/** Reads names of messages and prints Kafka's definition of each, which its libraries contain, as one line. */
class Definitions {
  public static void main(String[] arguments) throws Exception {
    var json = new ObjectMapper().configure(JsonParser.Feature.ALLOW_COMMENTS, true);
    var names = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
    for (String name = names.readLine(); name != null; name = names.readLine()) {
      try (var definition = Definitions.class.getResourceAsStream("/common/message/" + name + ".json")) {
        System.out.println(definition == null ? "null" : json.readTree(definition).toString());
      }
    }
  }
}
