import com.fasterxml.jackson.databind.json.JsonMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Kafka's share consumer. Argument: the brokers. `program.ts` describes the requests. */
class JavaShares {
  record Request(
      String action, String member, String group, String topic, Map<String, String> config, int ms,
      List<AcknowledgeType> types) {}

  record Job(String value, int deliveryCount) {}

  record Member(KafkaShareConsumer<String, String> consumer, List<ConsumerRecord<String, String>> held) {}

  private final Map<String, Object> servers;
  private final Map<String, Member> members = new HashMap<>();

  private JavaShares(String servers) {
    this.servers = Map.of("bootstrap.servers", servers);
  }

  public static void main(String[] arguments) throws Exception {
    var json = new JsonMapper();
    var client = new JavaShares(arguments[0]);
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (var line = input.readLine(); line != null; line = input.readLine()) {
      var answer = new HashMap<String, Object>();
      try {
        answer.put("answer", client.answer(json.readValue(line, Request.class)));
      } catch (Exception exception) {
        exception.printStackTrace();
        answer.put("error", exception.toString());
      }
      System.out.println(json.writeValueAsString(answer));
    }
    System.exit(0);
  }

  private Object answer(Request request) throws Exception {
    var member = members.get(request.member);
    switch (request.action) {
      case "setGroupConfig" -> configure(request);
      case "shareJoin" -> join(request);
      case "shareLeave" -> members.remove(request.member).consumer.close();
      case "sharePoll" -> {
        return poll(member, request.ms);
      }
      case "shareCommit" -> {
        return commit(member, request.types);
      }
      default -> throw new IllegalArgumentException("unknown action " + request.action);
    }
    return null;
  }

  private void configure(Request request) throws Exception {
    var changes = new ArrayList<AlterConfigOp>();
    request.config.forEach((name, value) ->
        changes.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET)));
    try (var admin = Admin.create(servers)) {
      var group = new ConfigResource(ConfigResource.Type.GROUP, request.group);
      admin.incrementalAlterConfigs(Map.of(group, changes)).all().get();
    }
  }

  private void join(Request request) {
    var config = new HashMap<>(servers);
    config.putAll(request.config);
    config.put("group.id", request.group);
    var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(request.topic));
    members.put(request.member, new Member(consumer, new ArrayList<>()));
  }

  private static List<Job> poll(Member member, int ms) {
    member.held.clear();
    member.consumer.poll(Duration.ofMillis(ms)).forEach(member.held::add);
    return member.held.stream().map(one -> new Job(one.value(), one.deliveryCount().orElseThrow())).toList();
  }

  private static List<String> commit(Member member, List<AcknowledgeType> types) {
    for (int i = 0; i < types.size(); i++) member.consumer.acknowledge(member.held.get(i), types.get(i));
    var errors = new ArrayList<String>();
    var results = member.consumer.commitSync();
    for (var error : results.values()) error.ifPresent(one -> errors.add(one.toString()));
    // Only a result confirms an acknowledgement. A partition whose leader is gone may have none.
    var answered = results.keySet().stream().map(one -> one.partition()).toList();
    for (var job : member.held) if (!answered.contains(job.partition())) errors.add("no result for " + job.value());
    return errors;
  }
}
