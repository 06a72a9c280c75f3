import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.*;

/** The adapter for Kafka's Java client. */
public class Adapter {
    record Consumed(int partition, long offset, long timestamp, String key, String value, List<List<String>> headers) {}

    public static void main(String[] arguments) throws Exception {
        var json = new ObjectMapper();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            var answer = new HashMap<String, Object>();
            try {
                answer.put("result", perform(json.readTree(line)));
            } catch (Exception error) {
                error.printStackTrace();
                answer.put("error", error.toString());
                answer.put("code", Errors.forException(error).code());
            }
            System.out.write(json.writeValueAsBytes(answer));
            System.out.println();
        }
    }

    /** The settings with which any client reaches the request's server. */
    static Map<String, Object> connection(JsonNode request) {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", request.get("address").asText());
        var login = request.get("login");
        if (login != null) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", login.get("ca").asText());
            settings.put("sasl.mechanism", "PLAIN");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required"
                    + " username=" + login.get("user") + " password=" + login.get("password") + ";");
        }
        return settings;
    }

    static Object perform(JsonNode request) throws Exception {
        var settings = connection(request);
        var topic = request.get("topic").asText();
        return switch (request.get("do").asText()) {
            case "produce" -> produce(settings, topic, request);
            case "consume" -> consume(settings, topic, request);
            case "transact" -> transact(settings, topic, request);
            default -> administer(settings, topic, request);
        };
    }

    static Object produce(Map<String, Object> settings, String topic, JsonNode request) throws Exception {
        settings.put("compression.type", request.path("codec").asText("none"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            Integer partition = request.has("partition") ? Integer.valueOf(request.get("partition").asInt()) : null;
            var sent = new ArrayList<Future<RecordMetadata>>();
            for (var given : request.get("records")) {
                var record = new ProducerRecord<>(topic, partition, given.get("timestamp").asLong(),
                        given.get("key").textValue(), given.get("value").textValue());
                for (var header : given.get("headers")) {
                    record.headers().add(header.get(0).asText(), header.get(1).asText().getBytes(StandardCharsets.UTF_8));
                }
                sent.add(producer.send(record));
            }
            var offsets = new ArrayList<Long>();
            for (var future : sent) offsets.add(future.get().offset());
            return offsets;
        }
    }

    static KafkaConsumer<String, String> subscribe(Map<String, Object> common, String topic, JsonNode request) {
        var settings = new HashMap<>(common);
        settings.put("group.id", request.get("group").asText());
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", false);
        if (request.has("protocol")) settings.put("group.protocol", request.get("protocol").asText());
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    static Object consume(Map<String, Object> settings, String topic, JsonNode request) {
        try (var consumer = subscribe(settings, topic, request)) {
            var records = new ArrayList<Consumed>();
            while (records.size() < request.get("count").asInt()) {
                for (var got : consumer.poll(Duration.ofSeconds(1))) {
                    var headers = new ArrayList<List<String>>();
                    got.headers().forEach(h -> headers.add(List.of(h.key(), new String(h.value(), StandardCharsets.UTF_8))));
                    records.add(new Consumed(got.partition(), got.offset(), got.timestamp(), got.key(), got.value(), headers));
                }
            }
            consumer.commitSync();
            return records;
        }
    }

    static KafkaProducer<String, String> transactionalProducer(Map<String, Object> common, JsonNode request) {
        var settings = new HashMap<>(common);
        settings.put("transactional.id", request.get("group").asText());
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static Object transact(Map<String, Object> settings, String topic, JsonNode request) {
        var end = request.get("end").asText();
        try (var producer = transactionalProducer(settings, request); var consumer = subscribe(settings, topic, request)) {
            producer.initTransactions();
            var values = new ArrayList<String>();
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            while (values.size() < request.get("count").asInt()) {
                var records = consumer.poll(Duration.ofSeconds(1));
                records.forEach(got -> values.add(got.value()));
                offsets.putAll(records.nextOffsets());
            }
            producer.beginTransaction();
            for (var value : values) producer.send(new ProducerRecord<>(request.get("target").asText(), end, value));
            producer.flush();
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            if (end.equals("fence")) {
                try (var successor = transactionalProducer(settings, request)) {
                    successor.initTransactions();
                }
            }
            if (end.equals("abort")) {
                producer.abortTransaction();
            } else {
                producer.commitTransaction();
            }
            return null;
        }
    }

    static Object administer(Map<String, Object> settings, String topic, JsonNode request) throws Exception {
        int partitions = request.path("partitions").asInt();
        try (var admin = Admin.create(settings)) {
            return switch (request.get("do").asText()) {
                case "create" -> {
                    var configs = new HashMap<String, String>();
                    request.get("settings").properties().forEach(s -> configs.put(s.getKey(), s.getValue().asText()));
                    var created = new NewTopic(topic, Optional.of(partitions), Optional.empty()).configs(configs);
                    yield admin.createTopics(List.of(created)).all().get();
                }
                case "grow" -> admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(partitions))).all().get();
                case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
                case "topics" -> {
                    var counts = new HashMap<String, Integer>();
                    admin.describeTopics(admin.listTopics().names().get()).allTopicNames().get()
                            .forEach((name, found) -> counts.put(name, found.partitions().size()));
                    yield counts;
                }
                case "setting" -> {
                    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
                    var config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
                    yield config.get(request.get("name").asText()).value();
                }
                case "settings" -> {
                    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
                    var values = new HashMap<String, String>();
                    var config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
                    config.entries().forEach(entry -> values.put(entry.name(), entry.value()));
                    yield values;
                }
                case "offset_at" -> {
                    var first = new TopicPartition(topic, 0);
                    var at = OffsetSpec.forTimestamp(request.get("timestamp").asLong());
                    yield admin.listOffsets(Map.of(first, at)).partitionResult(first).get().offset();
                }
                case "groups" -> admin.listGroups().all().get().stream().map(GroupListing::groupId).toList();
                case "commit" -> {
                    var offset = new OffsetAndMetadata(request.get("offset").asLong());
                    var offsets = Map.of(new TopicPartition(topic, 0), offset);
                    yield admin.alterConsumerGroupOffsets(request.get("group").asText(), offsets).all().get();
                }
                case "committed" -> {
                    var offsets = new HashMap<Integer, Long>();
                    admin.listConsumerGroupOffsets(request.get("group").asText()).partitionsToOffsetAndMetadata().get()
                            .forEach((at, committed) -> offsets.put(at.partition(), committed.offset()));
                    yield offsets;
                }
                default -> throw new IllegalArgumentException("there is no step " + request.get("do"));
            };
        }
    }
}
