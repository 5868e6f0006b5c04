import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.Base64;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.record.internal.BaseRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;

/**
 * Reads lines of {"message", "version", "value"} and prints the bytes that Kafka's own classes make of each, in Base64.
 */
class EncodeMessages {
  public static void main(String[] arguments) throws Exception {
    var json = new ObjectMapper();
    var lines = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      JsonNode example = json.readTree(line);
      short version = (short) example.get("version").intValue();
      Message message = (Message) converterOf(example.get("message").textValue())
          .getMethod("read", JsonNode.class, short.class)
          .invoke(null, example.get("value"), version);
      var cache = new ObjectSerializationCache();
      var bytes = new Bytes(ByteBuffer.allocate(message.size(cache, version)));
      message.write(bytes, cache, version);
      System.out.println(Base64.getEncoder().encodeToString(bytes.buffer().array()));
    }
  }

  private static Class<?> converterOf(String message) throws ClassNotFoundException {
    String coordinator = message.startsWith("TransactionLog") ? "transaction"
        : message.matches("Share(Snapshot|Update).*") ? "share" : "group";
    String home = message.matches(".*(Key|Value)")
        ? "org.apache.kafka.coordinator." + coordinator + ".generated." : "org.apache.kafka.common.message.";
    String data = message.matches(".*(Request|Response)") ? "Data" : "";
    return Class.forName(home + message + data + "JsonConverter");
  }

  private static class Bytes extends ByteBufferAccessor {
    Bytes(ByteBuffer buffer) {
      super(buffer);
    }

    /** Kafka sends records apart from the message. */
    @Override
    public void writeRecords(BaseRecords records) {
      writeByteBuffer(((MemoryRecords) records).buffer());
    }
  }
}
