package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"versus/report"
)

const (
	typicalProducers = 4
	typicalLinger    = 5 * time.Millisecond
	// For a second before each measurement, so that leaders are elected and all connections are open.
	leadInRate = 2000
	// Keeps the deletion of a system's last topic out of the next system's turn.
	betweenTurns = 5 * time.Second
)

// Servers that speak Kafka's protocol.
type service struct {
	name, seeds string
	pids        []string
	replicas    int16
}

// Runs the typical loads on each build of Quorate and on Kafka, with one Kafka client for all.
func runTypical(results *report.SideBySide, loads []typicalLoad) {
	_, javas := begin(&results.Results)
	results.Gateways = awaitGateways()
	kafka := service{report.KafkaDefault, *brokers, javas, 3}
	if *brokers != "" {
		since := time.Now()
		for n := 0; time.Since(since) < *warmUp; n++ {
			cores := kafka.measure(loads[n%len(loads)])[report.JITCores]
			fmt.Fprintf(os.Stderr, "  warm-up of Kafka: %.0f s, JIT %.2f cores\n", time.Since(since).Seconds(), cores)
		}
		results.Kafka.WarmUpS = time.Since(since).Seconds()
	}
	inRounds(*budget, func(round int) {
		var services []service
		for _, b := range buildsInTurn(round) {
			services = append(services, service{b.name, b.gateways, b.servers(), 3})
		}
		if *memory != "" {
			services = append(services, service{report.InMemory, *memory, []string{*memoryPID}, 1})
		}
		if *brokers != "" {
			services = append(services, kafka)
		}
		for _, s := range services {
			for _, l := range loads {
				fmt.Fprintf(os.Stderr, "  round %d: %s, %s\n", round, s.name, l.name)
				measured := report.Measurement{Round: round, Load: l.title(), System: s.name, Figures: s.measure(l)}
				results.Measurements = append(results.Measurements, measured)
			}
			time.Sleep(betweenTurns)
		}
		results.Rounds = round
		check(report.Typical.Save(*out, results))
	})
}

func (s service) client(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(s.seeds, ",")...), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))...))
}

// Runs one load on a new topic.
func (s service) measure(l typicalLoad) report.Figures {
	topic := fmt.Sprint("typical-", time.Now().UnixNano())
	admin := kadm.NewClient(s.client())
	defer admin.Close()
	must(admin.CreateTopic(ctx, int32(l.partitions), s.replicas, map[string]*string{"file.delete.delay.ms": new("0")}, topic))
	defer func() { must(admin.DeleteTopic(ctx, topic)) }()
	var producers []*eventProducer
	for n := range typicalProducers {
		options := []kgo.Opt{
			kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(typicalLinger), kgo.ProducerBatchCompression(codecs[l.codec]),
		}
		if l.transactional {
			options = append(options, kgo.TransactionalID(fmt.Sprint(topic, "-", n)))
		}
		producer := &eventProducer{client: s.client(options...), transactional: l.transactional}
		defer producer.client.Close()
		producers = append(producers, producer)
	}
	leadIn, _ := produceEvents(producers, leadInRate, time.Second)
	var live []*follower
	for range l.consumers {
		f := s.follow(topic, l.transactional)
		defer f.client.Close()
		f.await(leadIn)
		live = append(live, f)
	}
	settle(s.pids)

	disk := flushed(*dir)
	var records, bytes int64
	figures := s.observe(func() int {
		records, bytes = produceEvents(producers, l.rate, *duration)
		for _, f := range live {
			f.await(leadIn + records)
		}
		return int(records)
	})
	if len(live) > 0 {
		var latencies []time.Duration
		for _, f := range live {
			latencies = slices.Concat(latencies, f.latencies[leadIn:])
		}
		figures[report.P50], figures[report.P99] = percentileMS(latencies, 0.5), percentileMS(latencies, 0.99)
		return figures
	}
	settle(s.pids)
	figures[report.Disk] = (flushed(*dir) - disk) / float64(bytes)
	var replay *follower
	replayed := s.observe(func() int {
		replay = s.follow(topic, l.transactional)
		replay.await(leadIn + records)
		return int(leadIn + records)
	})
	replay.client.Close()
	figures[report.ReplayRecords], figures[report.ReplayServerCPU] = replayed[report.Records], replayed[report.ServerCPU]
	return figures
}

// The figures of `work`, in which the servers' time excludes Java's compilers.
func (s service) observe(work func() int) report.Figures {
	figures := observe(s.pids, work)
	figures[report.ServerCPU] -= figures[report.JITCores] / figures[report.Records] * 1e6
	return figures
}

// Each record carries the time at which it was due, so a stall is charged to every record that it delays.
func produceEvents(producers []*eventProducer, rate int, limit time.Duration) (records, bytes int64) {
	keys, events := orderEvents()
	var all sync.WaitGroup
	since := time.Now()
	for first, producer := range producers {
		all.Go(func() {
			for n := first; ; n += len(producers) {
				due := time.Now()
				if rate > 0 {
					due = since.Add(time.Duration(n) * time.Second / time.Duration(rate))
					time.Sleep(time.Until(due))
				}
				if due.Sub(since) >= limit {
					break
				}
				header := kgo.RecordHeader{Key: "due", Value: binary.BigEndian.AppendUint64(nil, uint64(due.UnixMicro()))}
				record := &kgo.Record{Key: keys[n%len(keys)], Value: events[n%len(keys)], Headers: []kgo.RecordHeader{header}}
				atomic.AddInt64(&records, 1)
				atomic.AddInt64(&bytes, int64(len(record.Key)+len(record.Value)))
				producer.produce(record)
			}
			producer.finish()
		})
	}
	all.Wait()
	return records, bytes
}

// A consumer of all partitions of a topic, from their start.
type follower struct {
	client *kgo.Client
	seen   atomic.Int64
	// These may be read after `await`.
	latencies []time.Duration
}

func (s service) follow(topic string, transactional bool) *follower {
	options := []kgo.Opt{kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500 * time.Millisecond)}
	if transactional {
		// Kafka's commit markers take offsets, so the check for gaps has to see them.
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	}
	f := &follower{client: s.client(options...)}
	go func() {
		next := nextOffsets{}
		for fetches := f.client.PollFetches(ctx); !fetches.IsClientClosed(); fetches = f.client.PollFetches(ctx) {
			now := time.Now().UnixMicro()
			var records int64
			fetches.EachRecord(func(r *kgo.Record) {
				check(next.advance(r))
				if r.Attrs.IsControl() {
					return
				}
				records++
				due := int64(binary.BigEndian.Uint64(r.Headers[0].Value))
				f.latencies = append(f.latencies, time.Duration(now-due)*time.Microsecond)
			})
			f.seen.Add(records)
		}
	}()
	return f
}

// Fails the run unless the consumer gets exactly this many records.
func (f *follower) await(records int64) {
	for since := time.Now(); f.seen.Load() != records; time.Sleep(2 * time.Millisecond) {
		if time.Since(since) > time.Minute {
			check(fmt.Errorf("a consumer has %d records of %d", f.seen.Load(), records))
		}
	}
}
