import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.*;

/** A transactional client of the fault suite, with Kafka's Java client. README.md describes the commands. */
public class Transactions implements ConsumerRebalanceListener {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Duration POLL_TIMEOUT = Duration.ofMillis(500);
    static final Duration LEAVE_TIMEOUT = Duration.ofSeconds(3);

    record Input(int partition, long offset) {}

    KafkaProducer<String, String> producer;
    KafkaConsumer<String, String> consumer;
    /** The input of the current transaction. */
    ConsumerRecords<String, String> inputs;
    /** The generation in which it was read. With it, the group refuses the offsets of a replaced member. */
    ConsumerGroupMetadata metadata;

    public static void main(String[] arguments) throws Exception {
        // Log lines must not get between the answers.
        var answers = System.out;
        System.setOut(System.err);
        var session = new Transactions();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try {
            for (String line; (line = input.readLine()) != null; ) {
                answers.println(JSON.writeValueAsString(session.answer(JSON.readTree(line))));
            }
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        System.exit(0);
    }

    Map<String, Object> answer(JsonNode command) throws Exception {
        try {
            return Collections.singletonMap("ok", perform(command));
        } catch (KafkaException | ExecutionException error) {
            System.err.println(command.get("do").asText() + ": " + error);
            Throwable cause = error;
            while (cause.getCause() != null) cause = cause.getCause();
            return Map.of("error", Map.of("kind", cause.toString(), "code", Errors.forException(cause).code()));
        }
    }

    Object perform(JsonNode command) throws Exception {
        return switch (command.get("do").asText()) {
            case "open" -> open(command);
            case "poll" -> poll();
            case "stage" -> stage(command);
            case "end" -> end(command.get("commit").asBoolean());
            case "leave" -> leave();
            default -> throw new IllegalArgumentException("there is no command " + command.get("do"));
        };
    }

    static Map<String, Object> connection() throws IOException {
        var request = JSON.createObjectNode().put("address", System.getenv("KAFKA_BROKERS"));
        if (System.getenv("KAFKA_CA") != null) {
            var token = Files.readString(Path.of(System.getenv("KAFKA_TOKEN_FILE"))).strip();
            var login = request.putObject("login");
            login.put("ca", System.getenv("KAFKA_CA")).put("user", System.getenv("KAFKA_USER")).put("password", token);
        }
        var settings = Adapter.connection(request);
        // Shorter than a gateway's longest pause, so that a retry can overtake the first attempt.
        settings.put("request.timeout.ms", 4000);
        return settings;
    }

    Object open(JsonNode command) throws IOException {
        var producing = connection();
        producing.put("transactional.id", command.get("id").asText());
        producing.put("transaction.timeout.ms", command.get("timeout_ms").asInt());
        producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer());
        producer.initTransactions();

        var consuming = connection();
        consuming.put("group.id", command.get("group").asText());
        consuming.put("group.protocol", command.get("protocol").asText());
        consuming.put("auto.offset.reset", "earliest");
        consuming.put("enable.auto.commit", false);
        consuming.put("isolation.level", "read_committed");
        consuming.put("max.poll.interval.ms", 10_000);
        consuming.put("max.poll.records", 32);
        if (command.get("protocol").asText().equals("classic")) {
            consuming.put("session.timeout.ms", 6000);
            consuming.put("heartbeat.interval.ms", 500);
        }
        consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(command.get("log").asText()), this);
        return null;
    }

    /** With a listener, the consumer gives up partitions only within a poll, and so between transactions. */
    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

    List<Input> poll() {
        inputs = consumer.poll(POLL_TIMEOUT);
        metadata = consumer.groupMetadata();
        var places = new ArrayList<Input>();
        inputs.forEach(got -> places.add(new Input(got.partition(), got.offset())));
        return places;
    }

    List<Long> stage(JsonNode command) throws ExecutionException, InterruptedException {
        producer.beginTransaction();
        var sent = new ArrayList<Future<RecordMetadata>>();
        for (int at = 0; at < command.get("logs").size(); at++) {
            // Partition 0 of the topic T is the log T, and partition n is T/n.
            var log = command.get("logs").get(at).asText().split("/");
            int partition = log.length > 1 ? Integer.parseInt(log[1]) : 0;
            sent.add(producer.send(new ProducerRecord<>(log[0], partition, null, command.get("records").get(at).asText())));
        }
        var offsets = new ArrayList<Long>();
        for (var future : sent) offsets.add(future.get().offset());
        return offsets;
    }

    boolean end(boolean commit) {
        if (!commit) {
            producer.abortTransaction();
            for (var partition : inputs.partitions()) consumer.seek(partition, inputs.records(partition).get(0).offset());
            return false;
        }
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (var got : inputs) {
            offsets.put(new TopicPartition(got.topic(), got.partition()), new OffsetAndMetadata(got.offset() + 1));
        }
        producer.sendOffsetsToTransaction(offsets, metadata);
        producer.commitTransaction();
        return true;
    }

    Object leave() {
        if (consumer != null) consumer.close(CloseOptions.timeout(LEAVE_TIMEOUT));
        return null;
    }
}
