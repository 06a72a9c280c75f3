package main

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Creates the topics, and brings them into the state of a cluster that has been in service for a while. The history
// comes first, so that the later records push it out of the servers' own caches.
func (d *deployment) fill() {
	d.createTopic(historyTopic, historyPartitions, nil)
	d.createTopic(compactedTopic, compactedPartitions, map[string]string{
		"cleanup.policy": "compact", "segment.bytes": fmt.Sprint(smallestSegment),
	})
	d.createTopic(liveTopic, d.plan.partitions, map[string]string{
		"retention.bytes": fmt.Sprint(d.plan.retentionBytes()), "segment.bytes": fmt.Sprint(d.plan.segmentBytes()),
	})
	// A producer for each partition keeps the history's requests as small as its batches.
	d.writeBatches(historyTopic, historyPartitions, historyPartitions, func(int) int { return d.plan.historyBatches() })
	d.writeAllKeysTwice()
	d.writeBatches(liveTopic, d.plan.partitions, typicalProducers, d.plan.fillBatches)
}

func (d *deployment) announce(topic string) {
	fmt.Fprintf(os.Stderr, "  %.0f s: %s, filling %s\n", time.Since(began).Seconds(), d.name, topic)
}

func (d *deployment) createTopic(topic string, partitions int, settings map[string]string) {
	// By default, Kafka would keep a minute's deleted segments on the disk.
	configs := map[string]*string{"file.delete.delay.ms": new("1000")}
	for name, value := range settings {
		configs[name] = &value
	}
	admin := kadm.NewClient(d.client())
	defer admin.Close()
	must(admin.CreateTopic(ctx, int32(partitions), d.replicas, configs, topic))
}

// Writes `batches(partition)` batches of fillBatchRecords to each partition. The producers share the partitions.
func (d *deployment) writeBatches(topic string, partitions, producers int, batches func(partition int) int) {
	d.announce(topic)
	keys, events := orderEvents()
	var all sync.WaitGroup
	for first := range producers {
		all.Go(func() {
			client := d.client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())
			defer client.Close()
			next := first * len(keys) / producers
			for written := 0; ; written++ {
				for partition := first; partition < partitions; partition += producers {
					if written >= batches(partition) {
						continue
					}
					for range fillBatchRecords {
						client.Produce(ctx, &kgo.Record{Partition: int32(partition), Key: keys[next], Value: events[next]}, checked)
						next = (next + 1) % len(keys)
					}
				}
				if client.BufferedProduceRecords() == 0 {
					return
				}
				check(client.Flush(ctx))
			}
		})
	}
	all.Wait()
}

// Every later record then replaces a stored one, and compaction has work to do from the start.
func (d *deployment) writeAllKeysTwice() {
	d.announce(compactedTopic)
	_, events := orderEvents()
	// Without compression, fewer records fill a segment. The small buffer keeps the batches small.
	client := d.client(kgo.DefaultProduceTopic(compactedTopic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(256))
	defer client.Close()
	for n := range 2 * d.plan.keys() {
		client.Produce(ctx, &kgo.Record{Key: d.plan.key(n), Value: events[n%len(events)]}, d.updates.acknowledge)
	}
	check(client.Flush(ctx))
}
