import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.StringReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.resource.*;

/**
 * Prepares Relevo and Kafka alike for `security.ts`. Argument: the text of the admin's properties.
 * It answers each line of its input when that is done: `create TOPIC PARTITIONS REPLICAS`,
 * `delete TOPIC`, `user NAME PASSWORD`, and `acls COUNT` for rules about other users.
 */
class SecurityAdmin {
  private static final String PREFIX = "bench-";
  private static final int ACLS_PER_REQUEST = 1000;

  public static void main(String[] arguments) throws Exception {
    var settings = new Properties();
    settings.load(new StringReader(arguments[0]));
    var input = new BufferedReader(new InputStreamReader(System.in));
    try (var admin = Admin.create(settings)) {
      for (var line = input.readLine(); line != null; line = input.readLine()) {
        var words = line.split(" ");
        switch (words[0]) {
          case "create" -> {
            var topic = new NewTopic(words[1], Integer.parseInt(words[2]), Short.parseShort(words[3]));
            admin.createTopics(List.of(topic)).all().get();
          }
          case "delete" -> admin.deleteTopics(List.of(words[1])).all().get();
          case "user" -> addUser(admin, words[1], words[2]);
          case "acls" -> addAcls(admin, Integer.parseInt(words[1]));
        }
        System.out.println("done");
      }
    }
  }

  private static void addUser(Admin admin, String user, String password) throws Exception {
    var hash = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
    var login = new UserScramCredentialUpsertion(user, hash, password);
    admin.alterUserScramCredentials(List.of(login)).all().get();
    var write = rule(user, PREFIX, true, AclOperation.WRITE);
    admin.createAcls(List.of(write, rule(user, PREFIX, true, AclOperation.READ))).all().get();
  }

  /** Ten for each user. Half are prefixes, and one in a hundred matches the measured topics. */
  private static void addAcls(Admin admin, int count) throws Exception {
    var rules = new ArrayList<AclBinding>();
    for (int at = 1; at <= count; at++) {
      var topic = at % 100 == 0 ? PREFIX : PREFIX + "other-" + at;
      var operation = at % 3 == 0 ? AclOperation.WRITE : AclOperation.READ;
      rules.add(rule("user-" + at / 10, topic, at % 2 == 0, operation));
      if (rules.size() < ACLS_PER_REQUEST && at < count) continue;
      admin.createAcls(rules).all().get();
      rules.clear();
    }
  }

  private static AclBinding rule(String user, String topic, boolean isPrefix, AclOperation operation) {
    var pattern = isPrefix ? PatternType.PREFIXED : PatternType.LITERAL;
    return new AclBinding(
        new ResourcePattern(ResourceType.TOPIC, topic, pattern),
        new AccessControlEntry("User:" + user, "*", operation, AclPermissionType.ALLOW));
  }
}
