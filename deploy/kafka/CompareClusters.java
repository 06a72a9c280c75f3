import java.io.IOException;
import java.io.StringReader;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Checks a copy that MirrorMaker has made; see docs/kafka/migration.md.
 *
 * <p>The same record has different offsets in the two clusters, so offsets are compared through the records at them.
 * This is one file that needs only Java 11 and Kafka's client, so that it runs wherever Kafka's tools do.
 */
public class CompareClusters {
    static final String USAGE = String.join("\n",
            "Usage: java -cp 'KAFKA_HOME/libs/*' CompareClusters.java [OPTION...] SOURCE TARGET TOPIC...",
            "",
            "Compares the topics' partitions, settings and records, and the offsets of their consumer groups.",
            "SOURCE and TARGET are files with a client's settings, including bootstrap.servers.",
            "",
            "  --settings-only   compare only partitions and settings, which works while applications run",
            "  --last N          read only the last N offsets of each partition, and whatever a group hasn't read",
            "  --correct-groups  set the offsets of groups that differ; nothing else is ever changed",
            "",
            "Example: java -cp '/opt/kafka/libs/*' CompareClusters.java kafka.properties quorate.properties orders",
            "Exit code: 0 if all is equal, 1 after a difference, 2 if the comparison failed.");

    /** MirrorMaker doesn't copy these. They concern a cluster's own replicas, or Kafka 4 has replaced them. */
    static final Set<String> NOT_COPIED = Set.of("min.insync.replicas", "unclean.leader.election.enable",
            "leader.replication.throttled.replicas", "follower.replication.throttled.replicas",
            "message.timestamp.difference.max.ms");
    /** It may be set only when the copy is complete, because the records would lose their times. */
    static final String SET_LAST = "message.timestamp.type";
    /** As `groups.exclude` in the manual. */
    static final String EXCLUDED_GROUPS = "console-consumer-.*|__.*";
    static final Duration TIMEOUT = Duration.ofSeconds(60);
    static final Duration POLL_TIMEOUT = Duration.ofMillis(100);

    final List<String> operands = new ArrayList<>();
    boolean settingsOnly;
    boolean correctsGroups;
    long lastOffsets = Long.MAX_VALUE;
    Cluster source;
    Cluster target;
    int differences;

    public static void main(String[] arguments) {
        try {
            System.exit(new CompareClusters().run(new ArrayDeque<>(List.of(arguments))));
        } catch (Exception | OutOfMemoryError error) {
            var cause = error instanceof ExecutionException ? error.getCause() : error;
            System.err.println("error: the comparison is incomplete: " + cause);
            for (var deeper = cause.getCause(); deeper != null; deeper = deeper.getCause()) {
                System.err.println("  because: " + deeper);
            }
            System.exit(2);
        }
    }

    int run(Deque<String> arguments) throws Exception {
        if (arguments.contains("--help")) {
            System.out.println(USAGE);
            return 0;
        }
        if (!parse(arguments)) {
            System.err.println(USAGE);
            return 2;
        }
        source = new Cluster(operands.get(0));
        target = new Cluster(operands.get(1));
        if (source.admin.describeCluster().clusterId().get().equals(target.admin.describeCluster().clusterId().get())) {
            throw new IllegalArgumentException("both files name the same cluster");
        }
        var topics = operands.subList(2, operands.size());
        var sourceOffsets = source.committed(settingsOnly ? Set.of() : source.groups(), topics);
        var groups = new HashSet<String>();
        sourceOffsets.values().forEach(offsets -> groups.addAll(offsets.keySet()));
        var targetOffsets = target.committed(groups, topics);
        for (var topic : topics) {
            int partitions = compareSettings(topic);
            if (settingsOnly || partitions == 0) continue;
            boolean isCompacted = source.settings(topic).get("cleanup.policy").contains("compact");
            for (int index = 0; index < partitions; index++) {
                var partition = new TopicPartition(topic, index);
                new PartitionCheck(partition, isCompacted, sourceOffsets.getOrDefault(partition, Map.of()),
                        targetOffsets.getOrDefault(partition, Map.of())).run();
            }
        }
        System.out.println(differences == 0 ? "No differences." : "Differences: " + differences);
        return differences == 0 ? 0 : 1;
    }

    boolean parse(Deque<String> arguments) {
        while (!arguments.isEmpty()) {
            var word = arguments.remove();
            if (word.equals("--settings-only")) {
                settingsOnly = true;
            } else if (word.equals("--correct-groups")) {
                correctsGroups = true;
            } else if (word.equals("--last") && !arguments.isEmpty() && arguments.peek().matches("[1-9][0-9]{0,17}")) {
                lastOffsets = Long.parseLong(arguments.remove());
            } else if (word.startsWith("--")) {
                return false;
            } else {
                operands.add(word);
            }
        }
        return operands.size() >= 3;
    }

    void differs(Object subject, String format, Object... values) {
        differences++;
        System.out.println("DIFFERENT " + subject + ": " + String.format(format, values));
    }

    /** Returns the number of partitions, or 0 if they can't be compared. */
    int compareSettings(String topic) throws Exception {
        int partitions = source.partitions(topic);
        if (partitions == 0) throw new IllegalArgumentException("the source has no topic " + topic);
        int copies = target.partitions(topic);
        if (copies == 0) {
            differs(topic, "the target lacks the topic");
            return 0;
        }
        if (copies != partitions) differs(topic, "%d partitions in the source, %d in the target", partitions, copies);
        var copied = target.settings(topic);
        source.settings(topic).forEach((name, value) -> {
            boolean isExpected = !NOT_COPIED.contains(name) && !(settingsOnly && name.equals(SET_LAST));
            // Each release of Kafka has a few settings that the others lack.
            if (isExpected && copied.containsKey(name) && !Objects.equals(value, copied.get(name))) {
                differs(topic, "%s is %s in the source, %s in the target", name, value, copied.get(name));
            }
        });
        return copies == partitions ? partitions : 0;
    }

    /** Finds each of the source's records in the target, in order. The target may have repeated and older ones too. */
    class PartitionCheck {
        final TopicPartition partition;
        final boolean isCompacted;
        final Map<String, Long> sourceOffsets;
        final Map<String, Long> targetOffsets;
        /** The groups that remain to be compared, by their offsets in the source. */
        final Queue<String> groups;
        /** Of a compacted topic: the offset of each key's latest record. Either side may have removed the others. */
        final Map<ByteBuffer, Long> latest = new HashMap<>();

        PartitionCheck(TopicPartition partition, boolean isCompacted, Map<String, Long> sourceOffsets,
                Map<String, Long> targetOffsets) {
            this.partition = partition;
            this.isCompacted = isCompacted;
            this.sourceOffsets = sourceOffsets;
            this.targetOffsets = targetOffsets;
            groups = new PriorityQueue<>(Comparator.comparing(sourceOffsets::get));
            groups.addAll(sourceOffsets.keySet());
        }

        void run() throws Exception {
            var original = new Reader(source, partition);
            var copy = new Reader(target, partition);
            long slowest = groups.isEmpty() ? original.end : sourceOffsets.get(groups.peek());
            long start = Math.max(original.start, Math.min(slowest, original.end - lastOffsets));
            // Kafka's retention deletes whole segments, so with the same limit the target can have fewer records.
            long retained = original.end - (copy.end - copy.start);
            if (0 < copy.start && copy.start < copy.end && start < retained) {
                start = retained;
                System.out.printf("%s: the target has deleted records; comparing from offset %d%n", partition, start);
                while (hasGroupUpTo(start - 1)) {
                    differs(partition, "the target may have deleted records that %s has not read", groups.remove());
                }
            }
            if (isCompacted) {
                original.seek(start);
                while (original.advance()) {
                    var key = original.record.key();
                    if (key != null) latest.put(ByteBuffer.wrap(key), original.record.offset());
                }
            }
            original.seek(start);
            // Twice as far back, for the records that MirrorMaker has repeated.
            copy.seek(start == original.start ? copy.start : Math.max(copy.start, copy.end - 2 * (original.end - start)));
            compareRecords(original, copy);
        }

        boolean hasGroupUpTo(long offset) {
            return !groups.isEmpty() && sourceOffsets.get(groups.peek()) <= offset;
        }

        boolean isSuperseded(ConsumerRecord<byte[], byte[]> record) {
            if (!isCompacted) return false;
            return record.key() == null || !Objects.equals(latest.get(ByteBuffer.wrap(record.key())), record.offset());
        }

        void compareRecords(Reader original, Reader copy) throws Exception {
            long found = 0;
            while (original.advance()) {
                var record = original.record;
                if (isSuperseded(record)) continue;
                long afterMatch = copy.afterRecord;
                long afterPrevious;
                do {
                    afterPrevious = copy.afterRecord;
                    if (!copy.advance()) {
                        var kind = record.value() == null ? "tombstone" : "record";
                        differs(partition, "the target lacks the %s at the source's offset %d", kind, record.offset());
                        return;
                    }
                } while (!areEqual(record, copy.record));
                while (hasGroupUpTo(record.offset())) {
                    compareGroup(groups.remove(), isCompacted ? afterMatch : afterPrevious, copy.record.offset());
                }
                found++;
            }
            while (copy.advance()) continue;
            if (original.record != null && (copy.record == null || !areEqual(original.record, copy.record))) {
                differs(partition, "the target doesn't end with the source's last record");
                return;
            }
            while (!groups.isEmpty()) compareGroup(groups.remove(), copy.afterRecord, copy.end);
            System.out.printf("%s: records found: %d, groups: %d%n", partition, found, sourceOffsets.size());
        }

        /** From `lowest` up to `expected`, the target has only gaps or superseded records. */
        void compareGroup(String group, long lowest, long expected) throws Exception {
            Long offset = targetOffsets.get(group);
            if (offset != null && lowest <= offset && offset <= expected) return;
            if (correctsGroups) {
                var offsets = Map.of(partition, new OffsetAndMetadata(expected));
                target.admin.alterConsumerGroupOffsets(group, offsets).all().get();
                System.out.printf("%s: set the offset of %s to %d%n", partition, group, expected);
            } else if (offset == null) {
                differs(partition, "%s has no offset in the target, and should have %d", group, expected);
            } else {
                var effect = offset < lowest ? "repeat" : "skip";
                differs(partition, "%s would %s records: its offset is %d, not %d", group, effect, offset, expected);
            }
        }
    }

    /** MirrorMaker gives a record without a timestamp the time of the copy. */
    static boolean areEqual(ConsumerRecord<byte[], byte[]> original, ConsumerRecord<byte[], byte[]> copy) {
        return (original.timestamp() < 0 || original.timestamp() == copy.timestamp())
                && Arrays.equals(original.key(), copy.key())
                && Arrays.equals(original.value(), copy.value())
                && Arrays.equals(original.headers().toArray(), copy.headers().toArray());
    }

    /** Reads a partition's committed records, up to where it ended when the reader was created. */
    static class Reader {
        final KafkaConsumer<byte[], byte[]> consumer;
        final TopicPartition partition;
        final long start;
        final long end;
        Iterator<ConsumerRecord<byte[], byte[]>> polled;
        /** The record that was read last, if any. */
        ConsumerRecord<byte[], byte[]> record;
        long afterRecord;

        Reader(Cluster cluster, TopicPartition partition) throws Exception {
            this.partition = partition;
            consumer = cluster.consumer;
            consumer.assign(List.of(partition));
            start = consumer.beginningOffsets(List.of(partition)).get(partition);
            // The consumer's end would be the beginning of an open transaction.
            end = cluster.admin.listOffsets(Map.of(partition, OffsetSpec.latest())).all().get().get(partition).offset();
        }

        void seek(long offset) {
            consumer.seek(partition, offset);
            polled = Collections.emptyIterator();
            record = null;
            afterRecord = offset;
        }

        boolean advance() {
            long position = -1;
            long deadline = 0;
            while (!polled.hasNext()) {
                if (consumer.position(partition) != position) {
                    position = consumer.position(partition);
                    deadline = System.nanoTime() + TIMEOUT.toNanos();
                }
                if (position >= end) return false;
                if (System.nanoTime() - deadline > 0) {
                    throw new TimeoutException(partition + " can't be read at " + position + "; is a transaction open?");
                }
                polled = consumer.poll(POLL_TIMEOUT).iterator();
            }
            record = polled.next();
            afterRecord = record.offset() + 1;
            return true;
        }
    }

    static class Cluster {
        final Admin admin;
        final KafkaConsumer<byte[], byte[]> consumer;

        Cluster(String file) throws IOException {
            var settings = new Properties();
            settings.load(new StringReader(Files.readString(Path.of(file)).replace("\uFEFF", "")));
            if (!settings.containsKey("bootstrap.servers")) throw new IOException(file + " lacks bootstrap.servers");
            admin = Admin.create(settings);
            settings.remove("group.id");
            settings.put("enable.auto.commit", "false");
            settings.put("allow.auto.create.topics", "false");
            settings.put("auto.offset.reset", "earliest");
            settings.put("isolation.level", "read_committed");
            // The fetch at one partition's end delays the first one of the next partition.
            settings.put("fetch.max.wait.ms", "10");
            consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        }

        /** 0 if the topic doesn't exist. */
        int partitions(String topic) throws Exception {
            try {
                return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();
            } catch (ExecutionException error) {
                if (error.getCause() instanceof UnknownTopicOrPartitionException) return 0;
                throw error;
            }
        }

        Map<String, String> settings(String topic) throws Exception {
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
            var settings = new TreeMap<String, String>();
            for (var entry : admin.describeConfigs(List.of(resource)).all().get().get(resource).entries()) {
                settings.put(entry.name(), entry.value());
            }
            return settings;
        }

        /** Kafka 3's client has no other call for this. */
        @SuppressWarnings({"deprecation", "removal"})
        Set<String> groups() throws Exception {
            var names = new HashSet<String>();
            for (var group : admin.listConsumerGroups().all().get()) names.add(group.groupId());
            names.removeIf(name -> name.matches(EXCLUDED_GROUPS));
            return names;
        }

        /** For each partition of these topics, the offset of each group that has one. */
        Map<TopicPartition, Map<String, Long>> committed(Set<String> groups, List<String> topics) throws Exception {
            var committed = new HashMap<TopicPartition, Map<String, Long>>();
            for (var group : groups) {
                admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().forEach((partition, at) -> {
                    if (at == null || !topics.contains(partition.topic())) return;
                    committed.computeIfAbsent(partition, unused -> new TreeMap<>()).put(group, at.offset());
                });
            }
            return committed;
        }
    }
}
