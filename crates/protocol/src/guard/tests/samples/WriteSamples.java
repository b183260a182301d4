// Writes samples.txt with the classes of a Kafka 4.4 distribution:
//   java -cp "$KAFKA_HOME/libs/*" WriteSamples.java > samples.txt

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.protocol.types.RawTaggedField;

public record WriteSamples(JsonNode schema, short version, boolean nulls) {
    static final ObjectMapper JSON = new ObjectMapper().enable(JsonParser.Feature.ALLOW_COMMENTS);
    static final List<String> ALL_VERSIONS = List.of(
        "ShareFetch", "ShareAcknowledge", "DescribeShareGroupOffsets", "StreamsGroupHeartbeat", "StreamsGroupDescribe",
        "StreamsGroupTopologyDescriptionUpdate", "ListOffsets", "WriteTxnMarkers", "DescribeLogDirs", "DeleteGroups",
        "AddRaftVoter", "UnregisterController");
    static final List<String> NEWEST_VERSION = List.of("OffsetCommit", "OffsetFetch", "TxnOffsetCommit");

    public static void main(String[] arguments) throws Exception {
        write("ApiVersionsRequest", false);
        for (String direction : List.of("Request", "Response")) {
            for (String api : ALL_VERSIONS) write(api + direction, false);
            for (String api : NEWEST_VERSION) write(api + direction, true);
        }
    }

    static void write(String name, boolean newestOnly) throws Exception {
        JsonNode schema = JSON.readTree(ApiMessage.class.getResource("/common/message/" + name + ".json"));
        String data = "org.apache.kafka.common.message." + name + "Data";
        var empty = (ApiMessage) Class.forName(data).getConstructor().newInstance();
        var read = Class.forName(data + "JsonConverter").getMethod("read", JsonNode.class, short.class);
        var api = ApiMessageType.fromApiKey(empty.apiKey());
        short newest = empty.highestSupportedVersion();
        for (short version = newestOnly ? newest : empty.lowestSupportedVersion(); version <= newest; version++) {
            short header = name.endsWith("Request") ? api.requestHeaderVersion(version) : api.responseHeaderVersion(version);
            for (String kind : List.of("default", "full", "null", "tagged")) {
                Object values = new WriteSamples(schema, version, kind.equals("null")).struct(schema);
                var message = kind.equals("default") ? empty : (ApiMessage) read.invoke(null, JSON.valueToTree(values), version);
                if (kind.equals("tagged") && includes(schema.get("flexibleVersions"), version)) {
                    message.unknownTaggedFields().add(new RawTaggedField(300, new byte[] {1, 2, 3}));
                }
                byte[] bytes = MessageUtil.byteBufferToArray(MessageUtil.toByteBufferAccessor(message, version).buffer());
                System.out.println((name + " " + version + " " + header + " " + kind + " " + HexFormat.of().formatHex(bytes)).strip());
            }
        }
    }

    /** Whether a range such as "2", "2-4" or "2+" includes the version. */
    static boolean includes(JsonNode range, short version) {
        if (range == null || range.asText().equals("none")) return false;
        String[] ends = range.asText().replace("+", "-32767").split("-");
        return Short.parseShort(ends[0]) <= version && version <= Short.parseShort(ends[ends.length - 1]);
    }

    Map<String, Object> struct(JsonNode struct) {
        var values = new HashMap<String, Object>();
        for (JsonNode field : struct.get("fields")) {
            if (!includes(field.get("versions"), version)) continue;
            String name = field.get("name").asText();
            boolean isNull = nulls && includes(field.get("nullableVersions"), version);
            String key = Character.toLowerCase(name.charAt(0)) + name.substring(1);
            values.put(key, isNull ? null : value(field, field.get("type").asText(), name.toLowerCase(Locale.ROOT)));
        }
        return values;
    }

    /** A value derived from the field's name, so that the test notices swapped fields. */
    Object value(JsonNode field, String type, String name) {
        if (type.startsWith("[]")) {
            int count = type.startsWith("[]int") ? 2 : 1;
            return Collections.nCopies(count, value(field, type.substring(2), name));
        }
        if (type.contains("int") && Character.isLowerCase(type.charAt(0))) return name.chars().sum() % 127 + 1;
        return switch (type) {
            case "bool" -> true;
            case "string" -> name;
            case "uuid" -> new Uuid(0x0102030405060708L, 0x090a0b0c0d0e0f10L).toString();
            case "bytes", "records" -> new byte[130];
            default -> struct(field.has("fields") ? field : commonStruct(type));
        };
    }

    JsonNode commonStruct(String type) {
        for (JsonNode struct : schema.get("commonStructs")) {
            if (struct.get("name").asText().equals(type)) return struct;
        }
        throw new IllegalArgumentException(type);
    }
}
