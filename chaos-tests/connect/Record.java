// Says what Kafka Connect 4.3.0 makes of the cases in node/transform/tests/connect: runs its own classes over each, and writes the
// results back into the files. `just record-connect` runs it; the tests that compare with the results need no Java.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Date;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigValue;
import org.apache.kafka.common.utils.AppInfoParser;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.runtime.ConnectMetrics;
import org.apache.kafka.connect.runtime.ConnectorConfig;
import org.apache.kafka.connect.runtime.SourceConnectorConfig;
import org.apache.kafka.connect.runtime.TransformationStage;
import org.apache.kafka.connect.runtime.isolation.Plugins;
import org.apache.kafka.connect.runtime.standalone.StandaloneConfig;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.HeaderConverter;
import org.apache.kafka.connect.util.ConnectorTaskId;

public class Record {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final String STRING = "org.apache.kafka.connect.storage.StringConverter";
    private static final String SIMPLE = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
    private static final List<String> CONVERTERS = List.of("key.converter", "value.converter", "header.converter");
    private static final Map<String, String> WORKER = Map.of(
        "bootstrap.servers", "none:1", "offset.storage.file.filename", "none",
        "key.converter", STRING, "value.converter", STRING, "plugin.discovery", "service_load");

    private final Plugins plugins = new Plugins(WORKER);
    private final ConnectMetrics metrics = new ConnectMetrics("w", new StandaloneConfig(WORKER), Time.SYSTEM, "c");

    public static void main(String[] files) throws Exception {
        if (Runtime.version().feature() < 21) {
            throw new IllegalStateException("Java 21 or later is needed: older versions print some numbers, and order some maps, differently");
        }
        Record recorder = new Record();
        Thread.currentThread().setContextClassLoader(recorder.plugins.delegatingLoader());
        for (String file : files) {
            ObjectNode fixture = (ObjectNode) JSON.readTree(Files.readString(Path.of(file)));
            fixture.put("origin", "Kafka Connect " + AppInfoParser.getVersion() + " on Java " + Runtime.version().feature());
            StringBuilder text = new StringBuilder("{\n");
            for (Map.Entry<String, JsonNode> entry : fixture.properties()) {
                if (!entry.getKey().equals("cases")) {
                    text.append(JSON.writeValueAsString(entry.getKey())).append(": ").append(entry.getValue()).append(",\n");
                }
            }
            List<String> cases = new ArrayList<>();
            for (JsonNode one : fixture.get("cases")) {
                recorder.record((ObjectNode) one);
                cases.add(JSON.writeValueAsString(one));
            }
            text.append("\"cases\": [\n").append(String.join(",\n", cases)).append("\n]\n}\n");
            Files.writeString(Path.of(file), text);
        }
    }

    /** A configuration, and what becomes of each message under it; or what Connect says of the configuration. */
    private void record(ObjectNode one) throws Exception {
        Map<String, String> config = new HashMap<>();
        one.get("config").properties().forEach(entry -> config.put(entry.getKey(), entry.getValue().textValue()));
        boolean isJson = "json".equals(config.remove("twinfeed.value.format"));
        config.put("name", "c");
        config.put("connector.class", "none");
        String direction = one.path("direction").asText();
        if (!direction.isEmpty()) {
            config.putIfAbsent("key.converter", JsonConverter.class.getName());
            config.putIfAbsent("value.converter", JsonConverter.class.getName());
        }
        config.putIfAbsent("key.converter", STRING);
        if (isJson && !config.containsKey("value.converter")) {
            config.put("value.converter", JsonConverter.class.getName());
            config.put("value.converter.schemas.enable", "false");
        }
        config.putIfAbsent("value.converter", STRING);
        config.putIfAbsent("header.converter", SIMPLE);
        one.remove(List.of("errors", "start", "connect"));
        Map<String, List<String>> errors = errors(config);
        if (!errors.isEmpty()) {
            one.set("errors", JSON.valueToTree(errors));
            return;
        }
        ConnectorConfig checked = new ConnectorConfig(plugins, SourceConnectorConfig.configDef(), config);
        List<TransformationStage<SourceRecord>> stages;
        try {
            stages = checked.transformationStages(plugins, new ConnectorTaskId("c" + System.nanoTime(), 0), metrics);
        } catch (Exception e) {
            one.set("start", exception(e.getCause()));
            return;
        }
        ArrayNode results = one.putArray("connect");
        for (JsonNode message : one.withArray("messages")) {
            results.add(direction.equals("sink")
                ? received(checked, stages, message)
                : result(checked, stages, message, isJson, direction.equals("source")));
        }
    }

    /** Connect's validation, of the keys that are of interest here. */
    private Map<String, List<String>> errors(Map<String, String> config) throws Exception {
        Map<String, List<String>> errors = new TreeMap<>();
        ConfigDef definition = ConnectorConfig.enrich(plugins, SourceConnectorConfig.configDef(), config, false);
        note(errors, "", definition.validate(config));
        for (String key : CONVERTERS) {
            if (errors.containsKey(key)) {
                continue;
            }
            Object converter = plugins.newPlugin(config.get(key), null);
            ConfigDef keys = converter instanceof HeaderConverter header ? header.config() : ((Converter) converter).config();
            Map<String, String> own = Utils.entriesWithPrefix(config, key + ".");
            own.putIfAbsent("converter.type", key.substring(0, key.indexOf('.')));
            note(errors, key + ".", keys.validate(own));
        }
        return errors;
    }

    private static void note(Map<String, List<String>> errors, String prefix, List<ConfigValue> values) {
        for (ConfigValue value : values) {
            if (!value.errorMessages().isEmpty()) {
                errors.put(prefix + value.name(), value.errorMessages());
            }
        }
    }

    private JsonNode result(ConnectorConfig config, List<TransformationStage<SourceRecord>> stages, JsonNode message, boolean isJson,
            boolean isRecord) {
        String stage = "VALUE_CONVERTER";
        Class<?> running = JsonConverter.class;
        try {
            SchemaAndValue key = isRecord ? fromEnvelope(message.path("key")) : SchemaAndValue.NULL;
            SchemaAndValue read = isRecord ? fromEnvelope(message.path("value")) : read(message, isJson);
            Long timestamp = timestamp(message);
            SourceRecord record = new SourceRecord(Map.of(), Map.of(), message.path("topic").asText("feed"), null,
                key.schema(), key.value(), read.schema(), read.value(), timestamp);
            stage = "TRANSFORMATION";
            for (TransformationStage<SourceRecord> transform : stages) {
                running = transform.transformClass();
                record = transform.apply(record);
                if (record == null) {
                    return JSON.valueToTree("filtered");
                }
            }
            stage = "HEADER_CONVERTER";
            HeaderConverter headers = plugins.newHeaderConverter(config, CONVERTERS.get(2), Plugins.ClassLoaderUsage.PLUGINS);
            running = headers.getClass();
            ObjectNode result = JSON.createObjectNode();
            ArrayNode written = JSON.createArrayNode();
            for (Header header : record.headers()) {
                byte[] value = headers.fromConnectHeader(record.topic(), header.key(), header.schema(), header.value());
                written.add(JSON.createArrayNode().add(header.key()).add(bytes(value)));
            }
            stage = "KEY_CONVERTER";
            Converter keys = plugins.newConverter(config, CONVERTERS.get(0), Plugins.ClassLoaderUsage.PLUGINS);
            running = keys.getClass();
            result.set("key", bytes(keys.fromConnectData(record.topic(), record.keySchema(), record.key())));
            stage = "VALUE_CONVERTER";
            Converter values = plugins.newConverter(config, CONVERTERS.get(1), Plugins.ClassLoaderUsage.PLUGINS);
            running = values.getClass();
            result.set("value", bytes(values.fromConnectData(record.topic(), record.valueSchema(), record.value())));
            if (!written.isEmpty()) {
                result.set("headers", written);
            }
            if (!record.topic().equals(message.path("topic").asText("feed"))) {
                result.put("topic", record.topic());
            }
            if (record.kafkaPartition() != null || !Objects.equals(record.timestamp(), timestamp)) {
                throw new AssertionError("no transform of Connect's changes these");
            }
            return result;
        } catch (Exception e) {
            ObjectNode failure = exception(e);
            return failure.put("stage", stage).put("class", running.getName());
        }
    }

    /** What a sink task receives for a Kafka record at offset 42 of partition 3. */
    @SuppressWarnings({"unchecked", "rawtypes"})
    private JsonNode received(ConnectorConfig config, List<TransformationStage<SourceRecord>> stages, JsonNode message) {
        String stage = "KEY_CONVERTER";
        Class<?> running = null;
        try {
            Converter keys = plugins.newConverter(config, CONVERTERS.get(0), Plugins.ClassLoaderUsage.PLUGINS);
            running = keys.getClass();
            SchemaAndValue key = keys.toConnectData("feed", input(message.path("key")));
            stage = "VALUE_CONVERTER";
            running = JsonConverter.class;
            Converter values = plugins.newConverter(config, CONVERTERS.get(1), Plugins.ClassLoaderUsage.PLUGINS);
            running = values.getClass();
            SchemaAndValue value = values.toConnectData("feed", input(message.path("value")));
            stage = "HEADER_CONVERTER";
            HeaderConverter converter = plugins.newHeaderConverter(config, CONVERTERS.get(2), Plugins.ClassLoaderUsage.PLUGINS);
            running = converter.getClass();
            ConnectHeaders headers = new ConnectHeaders();
            for (JsonNode header : message.path("headers")) {
                String name = header.get(0).textValue();
                headers.add(name, converter.toConnectHeader("feed", name, input(header.get(1))));
            }
            stage = "TRANSFORMATION";
            ConnectRecord<?> record = new SinkRecord("feed", 3, key.schema(), key.value(), value.schema(), value.value(), 42,
                timestamp(message), TimestampType.CREATE_TIME, headers);
            for (TransformationStage transform : stages) {
                running = transform.transformClass();
                record = transform.apply(record);
                if (record == null) {
                    return JSON.valueToTree("filtered");
                }
            }
            ObjectNode result = JSON.createObjectNode().put("topic", record.topic());
            result.put("key", describe(record.keySchema()) + " = " + describeValue(record.key()));
            result.put("value", describe(record.valueSchema()) + " = " + describeValue(record.value()));
            for (Header header : record.headers()) {
                result.withArray("headers").add(header.key() + ": " + describe(header.schema()) + " = " + describeValue(header.value()));
            }
            return result;
        } catch (Exception e) {
            return exception(e).put("stage", stage).put("class", running.getName());
        }
    }

    /** All properties of a schema, as tests/connect/records.rs prints them. */
    private static String describe(Schema schema) {
        if (schema == null) {
            return "none";
        }
        List<String> parts = new ArrayList<>();
        switch (schema.type()) {
            case STRUCT -> schema.fields().forEach(field -> parts.add(field.name() + ": " + describe(field.schema())));
            case MAP -> parts.addAll(List.of(describe(schema.keySchema()), describe(schema.valueSchema())));
            case ARRAY -> parts.add(describe(schema.valueSchema()));
            default -> { }
        }
        Map<String, Object> properties = new TreeMap<>();
        properties.put("name", schema.name());
        properties.put("version", schema.version());
        properties.put("doc", schema.doc());
        properties.put("default", schema.defaultValue() == null ? null : describeValue(schema.defaultValue()));
        if (schema.parameters() != null) {
            schema.parameters().forEach((name, value) -> properties.put("." + name, value));
        }
        properties.values().removeIf(Objects::isNull);
        properties.forEach((name, value) -> parts.add(name + "=" + value));
        return schema.type() + (schema.isOptional() ? "?" : "") + "(" + String.join(", ", parts) + ")";
    }

    /** A value with the class of each of its parts. */
    private static String describeValue(Object value) {
        if (value == null) {
            return "null";
        }
        String text = switch (value) {
            case byte[] bytes -> HexFormat.of().formatHex(bytes);
            case Date date -> Long.toString(date.getTime());
            case List<?> list -> String.join(", ", list.stream().map(Record::describeValue).toList());
            case Map<?, ?> map -> String.join(", ",
                map.entrySet().stream().map(entry -> entry.getKey() + ": " + describeValue(entry.getValue())).toList());
            case Struct struct -> String.join(", ",
                struct.schema().fields().stream().map(field -> describeValue(struct.getWithoutDefault(field.name()))).toList());
            default -> value.toString();
        };
        return value.getClass().getName().replaceAll(".*\\.", "") + "(" + text + ")";
    }

    private static Long timestamp(JsonNode message) {
        return message.path("timestamp").isNull() ? null : message.path("timestamp").asLong(1_700_000_000_123L);
    }

    /** The bytes of a key, value or header: text, hexadecimal digits, or none. */
    private static byte[] input(JsonNode bytes) {
        if (bytes.isObject()) {
            return HexFormat.of().parseHex(bytes.get("hex").textValue());
        }
        return bytes.isTextual() ? bytes.textValue().getBytes(StandardCharsets.UTF_8) : null;
    }

    /** The key or value of a source task's record, which a case gives as an envelope. */
    private static SchemaAndValue fromEnvelope(JsonNode envelope) {
        JsonConverter reader = new JsonConverter();
        reader.configure(Map.of("replace.null.with.default", "false"), false);
        return reader.toConnectData("feed", input(envelope));
    }

    /** As the source connector would hand it over, or as a converter reads it. */
    private static SchemaAndValue read(JsonNode message, boolean isJson) {
        JsonNode payload = message.isObject() ? message.get("payload") : message;
        byte[] bytes = payload.isObject()
            ? HexFormat.of().parseHex(payload.get("hex").textValue())
            : payload.textValue().getBytes(StandardCharsets.UTF_8);
        if (isJson) {
            JsonConverter reader = new JsonConverter();
            reader.configure(Map.of("schemas.enable", "false"), false);
            return reader.toConnectData("feed", bytes);
        }
        return payload.isObject()
            ? new SchemaAndValue(Schema.BYTES_SCHEMA, bytes)
            : new SchemaAndValue(Schema.STRING_SCHEMA, payload.textValue());
    }

    private static ObjectNode exception(Throwable e) {
        return JSON.createObjectNode().put("exception", e.getClass().getName()).put("message", constant(e.getMessage()));
    }

    /** Without places in memory, which are others each time. */
    private static String constant(String text) {
        return text == null ? null : text.replaceAll("@[0-9a-f]{6,8}\\b", "@ADDRESS");
    }

    private static JsonNode bytes(byte[] bytes) {
        if (bytes == null) {
            return JSON.nullNode();
        }
        try {
            return JSON.valueToTree(constant(StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString()));
        } catch (CharacterCodingException e) {
            return JSON.createObjectNode().put("hex", HexFormat.of().formatHex(bytes));
        }
    }
}
