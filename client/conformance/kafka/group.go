package main

import (
	"context"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const groupSize = 3

// Consecutive records that a member has received. The suite checks them as a read from `Expected`.
type polled struct {
	Member    int      `json:"member"`
	Partition int32    `json:"partition"`
	Expected  int64    `json:"expected"`
	Offset    int64    `json:"offset"`
	Records   []string `json:"records"`
}

// The client of one member.
type consumer interface {
	poll(life context.Context) []*kgo.Record
	// Commits the offset after each of these records.
	commit(last []*kgo.Record) error
	// The member keeps its partitions from a poll until this call.
	allowRebalance()
	leave()
}

// Is told of new partitions before their records, with a time before the client asked for their committed offsets.
type assignmentListener func(partitions []int32, at time.Time)

// A consumer group. One process drives its members, so that their commits and assignments are timed by one clock.
type group struct {
	name     string
	topic    string
	protocol string
	join     func(g *group, id int, onAssigned assignmentListener) consumer
	sync.Mutex
	members int
	commits map[int32]commits
	polled  []polled
	// The last commit of each partition that was acknowledged since the last report.
	unreported map[int32]int64
}

// A partition that a member holds.
type held struct {
	assigned time.Time
	// The offset after the last record since then; 0 before the first.
	next int64
}

// One member stays. The others keep being replaced, so that rebalances coincide with faults.
// The command's offsets are those that the group has committed before, by partition.
func startGroup(c command) *group {
	g := &group{name: c.Group, topic: c.Log, protocol: c.Protocol, commits: map[int32]commits{}, polled: []polled{}, unreported: map[int32]int64{}}
	g.join = joinWithFranz
	if len(os.Args) > 2 && os.Args[1] == "members" {
		g.join = startLibrary(os.Args[2:]).join
	}
	for partition, offset := range c.Offsets {
		g.commits[int32(partition)] = commits{{offset: offset, acknowledged: time.Now()}}
	}
	go g.member(ctx)
	for range groupSize - 1 {
		go func() {
			for {
				life, cancel := context.WithTimeout(ctx, 3*time.Second+rand.N(12*time.Second))
				g.member(life)
				cancel()
			}
		}()
	}
	return g
}

// Returns what the members have received since the last call.
func (g *group) take() []polled {
	g.Lock()
	defer g.Unlock()
	taken := g.polled
	g.polled = []polled{}
	return taken
}

// Returns what the members have received and committed since the last call. The last report keeps
// the lock, so that no member receives or commits anything further.
func (g *group) report(last bool) answer {
	g.Lock()
	if !last {
		defer g.Unlock()
	}
	report := answer{"polled": g.polled, "commits": g.unreported}
	g.polled = []polled{}
	g.unreported = map[int32]int64{}
	return report
}

func (g *group) member(life context.Context) {
	g.Lock()
	g.members++
	id := g.members
	g.Unlock()
	partitions := map[int32]*held{}
	client := g.join(g, id, func(assigned []int32, at time.Time) {
		g.Lock()
		defer g.Unlock()
		for _, partition := range assigned {
			partitions[partition] = &held{assigned: at}
		}
	})
	defer client.leave()
	for life.Err() == nil {
		last := g.receive(id, partitions, client.poll(life))
		// Sometimes it doesn't commit, so that its successor has to repeat records.
		if len(last) > 0 && rand.N(4) > 0 {
			g.commit(client, id, last)
		}
		client.allowRebalance()
		time.Sleep(rand.N(50 * time.Millisecond))
	}
}

// Notes the records of one poll, and returns the last one of each partition.
func (g *group) receive(member int, partitions map[int32]*held, records []*kgo.Record) map[int32]*kgo.Record {
	g.Lock()
	defer g.Unlock()
	last := map[int32]*kgo.Record{}
	for at, record := range records {
		partition := partitions[record.Partition]
		if at == 0 || records[at-1].Partition != record.Partition || record.Offset != partition.next {
			expected := partition.next
			if expected == 0 {
				expected = g.commits[record.Partition].resumeAt(record.Offset, partition.assigned)
			}
			g.polled = append(g.polled, polled{member, record.Partition, expected, record.Offset, nil})
		}
		run := &g.polled[len(g.polled)-1]
		run.Records = append(run.Records, string(record.Value))
		partition.next, last[record.Partition] = record.Offset+1, record
	}
	return last
}

func (g *group) commit(client consumer, member int, last map[int32]*kgo.Record) {
	var records []*kgo.Record
	var sent []*commit
	g.Lock()
	for partition, record := range last {
		c := &commit{offset: record.Offset + 1, sent: time.Now()}
		g.commits[partition], sent = append(g.commits[partition], c), append(sent, c)
		if careless {
			record.Offset--
		}
		records = append(records, record)
	}
	g.Unlock()
	if err := client.commit(records); err != nil {
		log.Printf("member %d: commit: %v", member, err)
		return
	}
	g.Lock()
	defer g.Unlock()
	for at, c := range sent {
		g.unreported[records[at].Partition] = c.offset
		c.acknowledged = time.Now()
	}
}
