import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;

/** A Streams job that runs until SIGTERM. Arguments: the brokers, and the state directory. */
public class WordCount {
    public static void main(String[] arguments) {
        var settings = new Properties();
        settings.put("application.id", "streams");
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("state.dir", arguments[1]);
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
        builder.<String, String>stream("streams-lines")
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("totals"))
                .toStream()
                .mapValues(count -> count.toString())
                .to("streams-counts");
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
