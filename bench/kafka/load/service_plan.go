package main

import (
	"cmp"
	"fmt"
)

const (
	mebibyte = 1 << 20
	// Kafka accepts no smaller segment.bytes.
	smallestSegment = mebibyte

	// The topics of the load "in service".
	liveTopic      = "orders"
	compactedTopic = "profiles"
	historyTopic   = "history"

	compactedPartitions = 3
	historyPartitions   = 12
	consumerGroups      = 3
	// The compacted topic gets one record for this many of the live topic.
	recordsPerUpdate = 10

	// The topics are filled with small batches, as paced producers write them. A system may store and trim large
	// batches in a cheaper way.
	fillBatchRecords = 16
	// A little less than the size of such a batch with snappy.
	fillBatchBytes = 2750
)

// The sizes and the rate of the load "in service".
type servicePlan struct {
	partitions int
	// What the retention limits of all partitions of the live topic add up to.
	sizeMiB int
	// Records a second to the live topic, while the producers are paced.
	rate int
}

// A zero argument selects the default.
func newServicePlan(partitions, sizeMiB, rate int) (servicePlan, error) {
	if min(partitions, sizeMiB, rate) < 0 {
		return servicePlan{}, fmt.Errorf("the partitions (%d), the size (%d) and the rate (%d) can't be negative", partitions, sizeMiB, rate)
	}
	p := servicePlan{partitions: cmp.Or(partitions, 100), sizeMiB: cmp.Or(sizeMiB, 300), rate: cmp.Or(rate, 5000)}
	if p.retentionBytes() < smallestSegment {
		return servicePlan{}, fmt.Errorf("%d MiB are too few for %d partitions: each needs 1 MiB, Kafka's smallest segment", p.sizeMiB, p.partitions)
	}
	return p, nil
}

func (p servicePlan) retentionBytes() int64 { return int64(p.sizeMiB) * mebibyte / int64(p.partitions) }

// Kafka deletes only whole segments. They have to be small for it to delete some during each measurement.
func (p servicePlan) segmentBytes() int64 { return max(smallestSegment, p.retentionBytes()/100) }

// The batches that fill a partition of the live topic, so that Kafka has deleted at least one segment. Each partition
// stops at a different point in its last segment, so that later deletions are spread evenly over time.
func (p servicePlan) fillBatches(partition int) int {
	stagger := p.segmentBytes() * int64(partition) / int64(p.partitions)
	return int((p.retentionBytes()+p.segmentBytes()+stagger)/fillBatchBytes) + 1
}

// The batches in each partition of the history, which has about a third of the live topic's size.
func (p servicePlan) historyBatches() int {
	return p.sizeMiB * mebibyte / 3 / historyPartitions / fillBatchBytes
}

// The keys of the compacted topic. The minimum fills more than a segment of each partition, which compaction needs.
func (p servicePlan) keys() int { return max(10_000, 100*p.sizeMiB) }

func (p servicePlan) key(n int) []byte { return fmt.Append(nil, "user-", n%p.keys()) }

// Unpaced producers stay within this many records of the slowest group, which is a small part of the live topic.
// Otherwise retention would delete records that the group hasn't read.
func (p servicePlan) maxLag() int64 { return min(50_000, 200*int64(p.sizeMiB)) }

func (p servicePlan) title() string {
	return fmt.Sprintf("%s that keep %d MiB", counted(p.partitions, "partition"), p.sizeMiB)
}
