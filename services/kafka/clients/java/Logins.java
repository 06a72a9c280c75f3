import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Produces numbers, copies them in transactions, and reads the copies in a group. Any failed call ends it.
 * Its arguments are a file with settings, the name that its topics and groups begin with, and a file that tells it to stop.
 */
public class Logins {
    static final Duration POLL_TIMEOUT = Duration.ofMillis(50);

    final Properties settings = new Properties();
    final String name;
    int sent;
    int read;
    int assignments;

    Logins(Path file, String name) throws Exception {
        try (Reader reader = Files.newBufferedReader(file)) {
            settings.load(reader);
        }
        this.name = name;
    }

    public static void main(String[] arguments) {
        try {
            new Logins(Path.of(arguments[0]), arguments[1]).run(Path.of(arguments[2]));
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    void run(Path stop) throws Exception {
        try (var producer = producer(Map.of());
                var transactional = producer(Map.of("transactional.id", name));
                var copier = consumer("in", "classic");
                var reader = consumer("out", "consumer")) {
            transactional.initTransactions();
            var unacknowledged = new ArrayDeque<Future<RecordMetadata>>();
            while (!Files.exists(stop) || read < sent) {
                if (!Files.exists(stop)) {
                    unacknowledged.add(producer.send(new ProducerRecord<>(name + ".in", String.valueOf(sent++))));
                }
                while (!unacknowledged.isEmpty() && unacknowledged.peek().isDone()) unacknowledged.remove().get();
                copy(copier, transactional);
                check(reader);
            }
            for (var future : unacknowledged) future.get();
            System.out.println("done: " + assignments + " assignments");
            // The check ends the process, so an exit always means a failure.
            Thread.currentThread().join();
        }
    }

    void copy(KafkaConsumer<String, String> copier, KafkaProducer<String, String> transactional) {
        var records = copier.poll(POLL_TIMEOUT);
        if (records.isEmpty()) return;
        transactional.beginTransaction();
        for (var record : records) transactional.send(new ProducerRecord<>(name + ".out", record.value()));
        transactional.sendOffsetsToTransaction(records.nextOffsets(), copier.groupMetadata());
        transactional.commitTransaction();
    }

    void check(KafkaConsumer<String, String> reader) {
        var records = reader.poll(POLL_TIMEOUT);
        if (records.isEmpty()) return;
        for (var record : records) {
            if (Integer.parseInt(record.value()) != read++) throw new IllegalStateException("unexpected: " + record);
        }
        reader.commitSync();
        System.out.println("read " + read);
    }

    Properties with(Map<String, Object> more) {
        var all = new Properties();
        all.putAll(settings);
        all.putAll(more);
        return all;
    }

    KafkaProducer<String, String> producer(Map<String, Object> more) {
        return new KafkaProducer<>(with(more), new StringSerializer(), new StringSerializer());
    }

    KafkaConsumer<String, String> consumer(String suffix, String protocol) {
        String topic = name + "." + suffix;
        var all = with(Map.of("group.id", topic, "group.protocol", protocol, "enable.auto.commit", false,
                "auto.offset.reset", "earliest", "isolation.level", "read_committed"));
        var consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                if (!partitions.isEmpty()) assignments++;
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
        });
        return consumer;
    }
}
