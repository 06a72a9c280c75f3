package main

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A consumer group of the live topic, with one member that commits automatically.
type group struct {
	name   string
	client *kgo.Client
	seen   atomic.Int64
	// Whether arrivals are recorded. The latency of unpaced records would only show the length of the queue.
	timed atomic.Bool

	mutex    sync.Mutex
	arrivals []arrival
}

type arrival struct {
	dueUS, arrivedUS int64
}

// Joins a group, and fails the run unless it gets every offset from `next` on, once and in order.
func (d *deployment) join(name string, next nextOffsets) *group {
	g := &group{name: name}
	g.client = d.client(kgo.ConsumerGroup(name), kgo.ConsumeTopics(liveTopic), kgo.FetchMaxWait(500*time.Millisecond))
	go func() {
		for fetches := g.client.PollFetches(ctx); !fetches.IsClientClosed(); fetches = g.client.PollFetches(ctx) {
			d.require(fetches.Err())
			d.require(g.receive(fetches.Records(), next, time.Now()))
		}
	}()
	return g
}

func (g *group) receive(records []*kgo.Record, next nextOffsets, now time.Time) error {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	for _, r := range records {
		if err := next.advance(r); err != nil {
			return fmt.Errorf("%s: %w", g.name, err)
		}
		if g.timed.Load() {
			g.arrivals = append(g.arrivals, arrival{int64(binary.BigEndian.Uint64(r.Headers[0].Value)), now.UnixMicro()})
		}
	}
	g.seen.Add(int64(len(records)))
	return nil
}

// Waits until the group lacks at most `lag` of the records that were sent. It fails if the group gets nothing for the
// timeout, or more than was sent.
func (g *group) await(sent func() int64, lag int64, timeout time.Duration) error {
	var progressed time.Time
	for last := int64(-1); ; time.Sleep(2 * time.Millisecond) {
		// In this order, because both may be growing.
		seen := g.seen.Load()
		missing := sent() - seen
		switch {
		case missing < 0:
			return fmt.Errorf("%s got %d records more than were sent", g.name, -missing)
		case missing <= lag:
			return nil
		case seen != last:
			last, progressed = seen, time.Now()
		case time.Since(progressed) > timeout:
			return fmt.Errorf("%s lacks %d records, and got none for %v", g.name, missing, timeout)
		}
	}
}

func (g *group) takeLatencies(from, to time.Time) (latencies []time.Duration) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	for _, a := range g.arrivals {
		if from.UnixMicro() <= a.dueUS && a.dueUS < to.UnixMicro() {
			latencies = append(latencies, time.Duration(a.arrivedUS-a.dueUS)*time.Microsecond)
		}
	}
	g.arrivals = nil
	return latencies
}

func (g *group) leave() error {
	defer g.client.Close()
	return g.client.CommitUncommittedOffsets(ctx)
}
