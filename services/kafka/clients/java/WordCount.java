import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * A Streams job that runs until SIGTERM, and counts the words of the topic APPLICATION-lines into APPLICATION-counts.
 * Its argument is a file with settings: at least the brokers, the application's id and the state directory.
 */
public class WordCount {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new StringReader(Files.readString(Path.of(arguments[0]))));
        var application = settings.getProperty("application.id");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // One result for each word.
        settings.put("statestore.cache.max.bytes", 0);
        // Even a short run trims its repartition topic.
        settings.put("commit.interval.ms", 100);
        settings.put("repartition.purge.interval.ms", 100);
        // Streams doesn't leave its group, so the next run waits for this timeout.
        settings.put("session.timeout.ms", 10_000);

        var builder = new StreamsBuilder();
        builder.<String, String>stream(application + "-lines")
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("totals"))
                .toStream()
                .mapValues(count -> count.toString())
                .to(application + "-counts");
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
