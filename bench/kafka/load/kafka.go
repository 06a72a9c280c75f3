package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

type kafkaSystem struct {
	seeds   kgo.Opt
	admin   *kadm.Client
	configs map[string]*string
}

// One cluster serves both modes, so that one warm-up is enough: syncing is a setting of the topic.
func newKafka(brokers string, sync bool) kafkaSystem {
	seeds := kgo.SeedBrokers(strings.Split(brokers, ",")...)
	configs := map[string]*string{"min.insync.replicas": new("2"), "file.delete.delay.ms": new("0")}
	if sync {
		configs["flush.messages"] = new("1")
	}
	return kafkaSystem{seeds, kadm.NewClient(must(kgo.NewClient(seeds, kgo.DisableClientMetrics()))), configs}
}

type kafkaWriter struct {
	client *kgo.Client
	// Fails the run if a replica fell out of sync, because acks=all then waits for fewer copies.
	verify func()
}

func (s kafkaSystem) create(log string) writer {
	must(s.admin.CreateTopic(ctx, 1, 3, s.configs, log))
	client := must(kgo.NewClient(s.seeds, kgo.DisableClientMetrics(), kgo.DefaultProduceTopic(log),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(1<<20),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1)))
	return kafkaWriter{client, func() {
		partition := must(kadm.NewClient(client).Metadata(ctx, log)).Topics[log].Partitions[0]
		if len(partition.ISR) != len(partition.Replicas) {
			check(fmt.Errorf("%s has only the in-sync replicas %v of %v", log, partition.ISR, partition.Replicas))
		}
	}}
}

func (w kafkaWriter) call(value []byte) {
	check(w.client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr())
}

func checked(_ *kgo.Record, err error) { check(err) }

func (w kafkaWriter) send(value []byte, done func()) {
	promise := checked
	if done != nil {
		promise = func(_ *kgo.Record, err error) { check(err); done() }
	}
	w.client.Produce(ctx, &kgo.Record{Value: value}, promise)
}

func (w kafkaWriter) close() {
	check(w.client.Flush(ctx))
	w.verify()
	w.client.Close()
}

func (s kafkaSystem) read(log string, records int, see func([]byte)) {
	from := map[string]map[int32]kgo.Offset{log: {0: kgo.NewOffset().At(0)}}
	// 4 MiB is about the size of Quorate's responses; Kafka's default is 1 MiB.
	client := must(kgo.NewClient(s.seeds, kgo.DisableClientMetrics(), kgo.ConsumePartitions(from),
		kgo.FetchMaxPartitionBytes(4<<20)))
	// Close in the background, because it may wait for the last fetch.
	defer func() { go client.Close() }()
	for records > 0 {
		timeout, cancel := context.WithTimeout(ctx, 20*time.Second)
		fetches := client.PollFetches(timeout)
		cancel()
		if errors.Is(fetches.Err(), context.DeadlineExceeded) {
			return
		}
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { see(record.Value); records-- })
	}
}

func (s kafkaSystem) remove(log string) { must(s.admin.DeleteTopic(ctx, log)) }

// The offset that a consumer expects next in each partition.
type nextOffsets map[int32]int64

func (next nextOffsets) advance(r *kgo.Record) error {
	if r.Offset != next[r.Partition] {
		return fmt.Errorf("partition %d has offset %d in place of %d", r.Partition, r.Offset, next[r.Partition])
	}
	next[r.Partition]++
	return nil
}
