import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.ConfigurationUtils;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.consumer.OffsetResetStrategy;

/**
 * A Flink job that runs until it is killed, and copies the topic NAME to NAME-upper. Arguments: that name, the delivery
 * guarantee, a file with the settings of Kafka's clients, and a file with Flink's.
 */
public class UpperCase {
    static Properties load(String file) throws Exception {
        var settings = new Properties();
        settings.load(new StringReader(Files.readString(Path.of(file))));
        return settings;
    }

    @SuppressWarnings("deprecation") // The connector takes Kafka's deprecated OffsetResetStrategy.
    public static void main(String[] arguments) throws Exception {
        var name = arguments[0];
        var source = KafkaSource.<String>builder()
                .setProperties(load(arguments[2]))
                .setTopics(name)
                .setGroupId(name)
                .setStartingOffsets(OffsetsInitializer.committedOffsets(OffsetResetStrategy.EARLIEST))
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        var sink = KafkaSink.<String>builder()
                .setKafkaProducerConfig(load(arguments[2]))
                .setDeliveryGuarantee(DeliveryGuarantee.valueOf(arguments[1]))
                .setTransactionalIdPrefix(name)
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic(name + "-upper")
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .build();
        var settings = load(arguments[3]);
        System.setProperty("java.io.tmpdir", settings.getProperty("io.tmp.dirs"));
        var environment = StreamExecutionEnvironment.createLocalEnvironment(2, ConfigurationUtils.createConfiguration(settings));
        environment.enableCheckpointing(500);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "source").map(String::toUpperCase).sinkTo(sink);
        environment.execute();
    }
}
