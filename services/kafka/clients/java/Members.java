import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.errors.UnknownMemberIdException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The members of a group in the fault suite, with Kafka's Java client. README.md describes the requests. */
public class Members {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Duration POLL_TIMEOUT = Duration.ofMillis(200);
    static final Duration CALL_TIMEOUT = Duration.ofSeconds(5);
    static final Map<Integer, Member> MEMBERS = new ConcurrentHashMap<>();

    record Received(int partition, long offset, int epoch, String value) {}

    public static void main(String[] arguments) throws Exception {
        // Log lines must not get between the answers.
        var answers = System.out;
        System.setOut(System.err);
        var threads = Executors.newCachedThreadPool();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            var request = JSON.readTree(line);
            threads.execute(() -> {
                try {
                    var answer = new HashMap<>(perform(request));
                    answer.put("member", request.get("member"));
                    answers.println(JSON.writeValueAsString(answer));
                } catch (Throwable error) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
            });
        }
        System.exit(0);
    }

    static Map<String, Object> perform(JsonNode request) {
        int id = request.get("member").asInt();
        return switch (request.get("do").asText()) {
            case "join" -> {
                MEMBERS.put(id, new Member(request));
                yield Map.of();
            }
            case "poll" -> MEMBERS.get(id).poll();
            case "commit" -> MEMBERS.get(id).commit(request.get("offsets"));
            case "leave" -> MEMBERS.remove(id).leave();
            default -> throw new IllegalArgumentException("there is no step " + request.get("do"));
        };
    }

    static final class Member implements ConsumerRebalanceListener {
        final String topic;
        final KafkaConsumer<String, String> consumer;
        /** The partitions that it has got in the current poll. */
        final List<Integer> assigned = new ArrayList<>();

        Member(JsonNode request) {
            var settings = Adapter.connection(request);
            settings.put("client.id", "member-" + request.get("member"));
            settings.put("group.id", request.get("group").asText());
            settings.put("group.protocol", request.get("protocol").asText());
            settings.put("auto.offset.reset", "earliest");
            settings.put("enable.auto.commit", false);
            settings.put("max.poll.interval.ms", 10_000);
            // Shorter than a gateway's longest pause, so that a retry can overtake the first attempt.
            settings.put("request.timeout.ms", 4000);
            topic = request.get("topic").asText();
            consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic), this);
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            partitions.forEach(partition -> assigned.add(partition.partition()));
        }

        /** A poll returns no records of partitions that it has revoked. */
        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

        Map<String, Object> poll() {
            assigned.clear();
            var records = new ArrayList<Received>();
            try {
                for (var got : consumer.poll(POLL_TIMEOUT)) {
                    records.add(new Received(got.partition(), got.offset(), got.leaderEpoch().orElse(-1), got.value()));
                }
            } catch (RetriableException | UnknownMemberIdException error) {
                // The second means that its session expired while it asked for offsets. It joins again automatically.
                System.err.println("poll: " + error);
            }
            return Map.of("assigned", assigned, "records", records);
        }

        Map<String, Object> commit(JsonNode given) {
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            for (var next : given) {
                var epoch = Optional.of(next.get("epoch").asInt()).filter(number -> number >= 0);
                var partition = new TopicPartition(topic, next.get("partition").asInt());
                offsets.put(partition, new OffsetAndMetadata(next.get("offset").asLong(), epoch, ""));
            }
            return errorOf(() -> consumer.commitSync(offsets, CALL_TIMEOUT));
        }

        Map<String, Object> leave() {
            return errorOf(() -> consumer.close(CloseOptions.timeout(CALL_TIMEOUT)));
        }

        static Map<String, Object> errorOf(Runnable call) {
            try {
                call.run();
                return Map.of();
            } catch (KafkaException error) {
                return Map.of("error", error.toString());
            }
        }
    }
}
