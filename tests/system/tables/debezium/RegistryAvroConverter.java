import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.errors.RetriableException;
import org.apache.kafka.connect.storage.Converter;

/**
 * Writes structs as Avro in Confluent's wire format. Maven Central lacks Confluent's converter, and Apicurio's uses another registry API.
 * So Apicurio's AvroData makes the schemas and values, and this class only registers a schema and prepends its id.
 */
public class RegistryAvroConverter implements Converter {
    private final AvroData data = new AvroData(100);
    private final ObjectMapper json = new ObjectMapper();
    private final Map<org.apache.avro.Schema, Integer> ids = new HashMap<>();
    private Map<String, ?> settings;
    private String subjectSuffix;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        this.settings = settings;
        subjectSuffix = isKey ? "-key" : "-value";
        try {
            // Otherwise a null becomes the column's default. Apicurio has no setting for this field.
            var keepsNulls = AvroData.class.getDeclaredField("ignoreDefaultForNullables");
            keepsNulls.setAccessible(true);
            keepsNulls.set(data, true);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) {
            return null;
        }
        var record = (GenericRecord) data.fromConnectData(schema, value);
        int id = ids.computeIfAbsent(record.getSchema(), avro -> register(topic + subjectSuffix, avro.toString()));
        try (var bytes = new ByteArrayOutputStream()) {
            bytes.write(ByteBuffer.allocate(5).putInt(1, id).array());
            new GenericDatumWriter<>(record.getSchema()).write(record, EncoderFactory.get().directBinaryEncoder(bytes, null));
            return bytes.toByteArray();
        } catch (IOException error) {
            throw new DataException(error);
        }
    }

    private int register(String subject, String schema) {
        try {
            var request = URI.create(settings.get("url") + "/subjects/" + subject + "/versions").toURL().openConnection();
            request.setRequestProperty("Authorization", (String) settings.get("authorization"));
            request.setRequestProperty("Content-Type", "application/json");
            request.setRequestProperty("Accept", "application/json");
            request.setDoOutput(true);
            json.writeValue(request.getOutputStream(), Map.of("schema", schema));
            return json.readTree(request.getInputStream()).get("id").asInt();
        } catch (IOException error) {
            throw new RetriableException(error);
        }
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("only source connectors can use this converter");
    }
}
