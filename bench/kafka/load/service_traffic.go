package main

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A consumer that gets nothing for this long has lost records, or its system hangs.
const stallTimeout = time.Minute

// The producers and consumer groups of one turn of the load "in service".
type traffic struct {
	deployment *deployment
	producers  []*kgo.Client
	groups     []*group
	// The records of the live topic, and the uncompressed bytes of both topics.
	sent, sentBytes atomic.Int64
}

// Returns when all groups have joined and are reading.
func (d *deployment) connect() *traffic {
	t := &traffic{deployment: d}
	admin := kadm.NewClient(d.client())
	defer admin.Close()
	ends := listed(admin.ListEndOffsets(ctx, liveTopic))
	for n := range consumerGroups {
		name := fmt.Sprint("group-", n)
		// In the first turn, this skips the records that filled the topic.
		d.require(admin.CommitAllOffsets(ctx, name, ends.Offsets()))
		t.groups = append(t.groups, d.join(name, byPartition(ends)))
	}
	for range typicalProducers {
		t.producers = append(t.producers, d.client())
	}
	stop := t.start(leadInRate)
	time.Sleep(time.Second)
	stop()
	return t
}

func (t *traffic) close() {
	for _, producer := range t.producers {
		producer.Close()
	}
	for _, g := range t.groups {
		t.deployment.require(g.leave())
	}
}

// Starts the producers; a rate of 0 is unpaced. `stop` lets them send the records that are already due, and returns
// when every group has all records.
func (t *traffic) start(rate int) (stop func()) {
	for _, g := range t.groups {
		g.timed.Store(rate > 0)
	}
	since, first := time.Now(), int(t.sent.Load())
	var length atomic.Int64
	length.Store(math.MaxInt64)
	var all sync.WaitGroup
	for index, producer := range t.producers {
		all.Go(func() {
			for n := index; ; n += len(t.producers) {
				due := t.awaitDue(since, n, rate)
				if due.Sub(since) >= time.Duration(length.Load()) {
					break
				}
				t.produce(producer, first+n, due)
			}
			check(producer.Flush(ctx))
		})
	}
	return func() {
		length.Store(int64(time.Since(since)))
		all.Wait()
		t.awaitLag(0)
	}
}

// Waits until the nth record may be sent, and returns the time from which its latency counts.
func (t *traffic) awaitDue(since time.Time, n, rate int) time.Time {
	if rate == 0 {
		t.awaitLag(t.deployment.plan.maxLag())
		return time.Now()
	}
	due := since.Add(time.Duration(n) * time.Second / time.Duration(rate))
	time.Sleep(time.Until(due))
	return due
}

func (t *traffic) produce(producer *kgo.Client, n int, due time.Time) {
	keys, events := orderEvents()
	key, event := keys[n%len(keys)], events[n%len(keys)]
	header := kgo.RecordHeader{Key: "due", Value: binary.BigEndian.AppendUint64(nil, uint64(due.UnixMicro()))}
	t.sent.Add(1)
	t.sentBytes.Add(int64(len(key) + len(event)))
	producer.Produce(ctx, &kgo.Record{Topic: liveTopic, Key: key, Value: event, Headers: []kgo.RecordHeader{header}}, checked)
	if n%recordsPerUpdate == 0 {
		key = t.deployment.plan.key(n / recordsPerUpdate)
		t.sentBytes.Add(int64(len(key) + len(event)))
		producer.Produce(ctx, &kgo.Record{Topic: compactedTopic, Key: key, Value: event}, t.deployment.updates.acknowledge)
	}
}

// Waits until no group lacks more than this many of the records that were sent.
func (t *traffic) awaitLag(records int64) {
	for _, g := range t.groups {
		t.deployment.require(g.await(t.sent.Load, records, stallTimeout))
	}
}

// The latencies, in all groups, of the records that were due in this period. Those of other records are discarded.
func (t *traffic) takeLatencies(from, to time.Time) (latencies []time.Duration) {
	for _, g := range t.groups {
		latencies = append(latencies, g.takeLatencies(from, to)...)
	}
	return latencies
}
