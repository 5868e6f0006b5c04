import com.fasterxml.jackson.databind.*;
import java.io.*;
import java.math.*;
import java.nio.ByteBuffer;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

/** Reads pairs of schemas as JSON. Prints Avro's verdict for each, and random payloads with their values. */
public class AvroOracle {
  static final Random RANDOM = new Random(1);
  static final HexFormat HEX = HexFormat.of();
  static final String[] TEXTS = {"", "string", "__proto__", "\uFEFF\u00e9\u20ac\uD83D\uDE00", "\"\\\n\0", "x".repeat(200)};
  static final double[] DOUBLES = {-0.0, 0.1, Double.NaN, Double.NEGATIVE_INFINITY, Double.MIN_VALUE, Float.MAX_VALUE};

  public static void main(String[] args) throws IOException {
    var json = new ObjectMapper();
    var answers = new ArrayList<Object>();
    for (JsonNode pair : json.readTree(System.in)) {
      Schema reader = new Schema.Parser().parse(pair.get("reader").asText());
      Schema writer = new Schema.Parser().parse(pair.get("writer").asText());
      var samples = new ArrayList<Object>();
      for (int i = 0; i < 4; i++) samples.add(sample(reader, writer, i == 0));
      answers.add(Map.of("backward", reads(reader, writer), "forward", reads(writer, reader),
          "canonical", reader.toString(), "samples", samples));
    }
    json.writeValue(System.out, answers);
  }

  /** Confluent's registry also takes an exception for "incompatible". */
  static boolean reads(Schema reader, Schema writer) {
    try {
      return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
    } catch (AvroRuntimeException error) {
      return false;
    }
  }

  static Object sample(Schema reader, Schema writer, boolean sizedBlocks) throws IOException {
    Object value = random(writer, 0);
    byte[] bytes = encode(writer, value, sizedBlocks);
    var sample = new HashMap<String, Object>();
    sample.put("hex", HEX.formatHex(bytes));
    sample.put("plainHex", HEX.formatHex(encode(writer, value, false)));
    sample.put("value", show(writer, value));
    try {
      sample.put("resolved", show(reader, decode(reader, writer, bytes)));
    } catch (IOException | RuntimeException error) {
      sample.put("error", error.toString());
    }
    return sample;
  }

  static Object decode(Schema reader, Schema writer, byte[] bytes) throws IOException {
    return new GenericDatumReader<>(writer, reader) {
      // The library's own array of doubles rounds them to floats.
      @Override protected Object newArray(Object old, int size, Schema schema) {
        return new ArrayList<>();
      }
    }.read(null, DecoderFactory.get().binaryDecoder(bytes, null));
  }

  static byte[] encode(Schema schema, Object value, boolean sizedBlocks) throws IOException {
    var out = new ByteArrayOutputStream();
    var factory = new EncoderFactory().configureBlockSize(64);
    Encoder encoder = sizedBlocks ? factory.blockingBinaryEncoder(out, null) : factory.binaryEncoder(out, null);
    new GenericDatumWriter<>(schema).write(value, encoder);
    encoder.flush();
    return out.toByteArray();
  }

  static Object random(Schema schema, int depth) {
    if (schema.getLogicalType() instanceof LogicalTypes.Decimal type) {
      BigInteger max = BigInteger.TEN.pow(type.getPrecision()).subtract(BigInteger.ONE);
      BigInteger size = max.min(new BigInteger(RANDOM.nextInt(max.bitLength() + 9), RANDOM));
      var number = new BigDecimal(RANDOM.nextBoolean() ? size : size.negate(), type.getScale());
      return Conversions.convertToRawType(number, schema, type, new Conversions.DecimalConversion());
    }
    int items = depth > 5 ? 0 : RANDOM.nextInt(4);
    return switch (kind(schema)) {
      case "null" -> null;
      case "boolean" -> RANDOM.nextBoolean();
      case "int" -> RANDOM.nextInt() >> RANDOM.nextInt(32);
      case "long", "timestamp-nanos" -> items == 1 ? Long.MAX_VALUE + RANDOM.nextInt(2) : RANDOM.nextLong() >> RANDOM.nextInt(64);
      case "date" -> RANDOM.nextInt() >> 12;
      case "time-millis" -> RANDOM.nextInt(86_400_000);
      case "timestamp-millis" -> RANDOM.nextLong() >> 18;
      case "local-timestamp-micros" -> RANDOM.nextLong() >> 8;
      case "float" -> (float) number();
      case "double" -> number();
      case "string" -> text();
      case "bytes" -> ByteBuffer.wrap(new org.apache.avro.util.Utf8(text()).getBytes());
      case "fixed", "uuid" -> {
        var fixed = new GenericData.Fixed(schema);
        RANDOM.nextBytes(fixed.bytes());
        yield fixed;
      }
      case "enum" -> new GenericData.EnumSymbol(schema, pick(schema.getEnumSymbols()));
      case "union" -> depth > 5 && schema.isNullable() ? null : random(pick(schema.getTypes()), depth);
      case "array" -> java.util.stream.Stream.generate(() -> random(schema.getElementType(), depth + 1)).limit(items).toList();
      case "map" -> {
        var map = new LinkedHashMap<String, Object>();
        for (int i = 0; i < items; i++) map.put(text(), random(schema.getValueType(), depth + 1));
        yield map;
      }
      default -> {
        var record = new GenericData.Record(schema);
        for (var field : schema.getFields()) record.put(field.pos(), random(field.schema(), depth + 1));
        yield record;
      }
    };
  }

  /** The value that a typed topic should give. What JSON cannot hold is a string like "#bigint 1". */
  static Object show(Schema schema, Object value) {
    var map = new HashMap<String, Object>();
    return switch (kind(schema)) {
      case "null", "boolean", "int" -> value;
      case "string", "enum" -> value.toString();
      case "long" -> "#bigint " + value;
      case "float", "double" -> "#number " + ((Number) value).doubleValue();
      case "bytes" -> "#bytes " + HEX.formatHex(((ByteBuffer) value).array());
      case "fixed" -> "#bytes " + HEX.formatHex(((GenericFixed) value).bytes());
      case "uuid" -> new Conversions.UUIDConversion().fromFixed((GenericFixed) value, schema, null).toString();
      case "decimal" -> ((BigDecimal) Conversions.convertToLogicalType(value, schema, schema.getLogicalType(), new Conversions.DecimalConversion())).toPlainString();
      case "date" -> LocalDate.ofEpochDay((int) value).toString();
      case "time-millis" -> format("HH:mm:ss.SSS", Instant.ofEpochMilli((int) value));
      case "timestamp-millis" -> "#date " + value;
      case "timestamp-nanos" -> format("uuuu-MM-dd'T'HH:mm:ss.SSSSSSSSSX", Instant.EPOCH.plusNanos((long) value));
      case "local-timestamp-micros" -> format("uuuu-MM-dd'T'HH:mm:ss.SSSSSS", Instant.EPOCH.plus((long) value, java.time.temporal.ChronoUnit.MICROS));
      case "array" -> ((List<?>) value).stream().map(item -> show(schema.getElementType(), item)).toList();
      case "map" -> {
        ((Map<?, ?>) value).forEach((key, item) -> map.put(key.toString(), show(schema.getValueType(), item)));
        yield map;
      }
      case "union" -> {
        Schema branch = schema.getTypes().get(GenericData.get().resolveUnion(schema, value));
        boolean ambiguous = schema.getTypes().stream().map(AvroOracle::shape).distinct().count() < schema.getTypes().size();
        yield ambiguous && value != null ? Map.of(branch.getFullName(), show(branch, value)) : show(branch, value);
      }
      default -> {
        for (var field : schema.getFields()) map.put(field.name(), show(field.schema(), ((GenericRecord) value).get(field.pos())));
        yield map;
      }
    };
  }

  static String shape(Schema schema) {
    return switch (kind(schema)) {
      case "int", "float", "double" -> "number";
      case "bytes", "fixed" -> "bytes";
      case "record", "map" -> "object";
      case "null", "boolean", "long", "array", "timestamp-millis" -> kind(schema);
      default -> "string";
    };
  }

  static String kind(Schema schema) {
    return schema.getLogicalType() == null ? schema.getType().getName() : schema.getLogicalType().getName();
  }

  static String format(String pattern, Instant instant) {
    return DateTimeFormatter.ofPattern(pattern).withZone(ZoneOffset.UTC).format(instant);
  }

  static double number() {
    return RANDOM.nextInt(3) == 0 ? DOUBLES[RANDOM.nextInt(DOUBLES.length)] : RANDOM.nextGaussian() * Math.pow(10, RANDOM.nextInt(60) - 30);
  }

  static String text() {
    return pick(List.of(TEXTS));
  }

  static <T> T pick(List<T> items) {
    return items.get(RANDOM.nextInt(items.size()));
  }
}
