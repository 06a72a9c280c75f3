package main

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"versus/report"
)

// How long retention or compaction may need to catch up once the producers have stopped.
const catchUpTimeout = 2 * time.Minute

// What a system reports about a partition.
type partitionState struct {
	start, end, bytes int64
}

type topicState map[int32]partitionState

// Takes a measurement, and fails the run unless the live topic was at its limit and trimmed meanwhile.
func (d *deployment) whileTrimming(measure func() report.Figures) report.Figures {
	before := d.requireAtLimit()
	figures := measure()
	share, err := trimmedShare(before, d.describe(liveTopic))
	d.require(err)
	figures[report.Trimmed] = share
	d.requireAtLimit()
	return figures
}

func (d *deployment) requireAtLimit() (state topicState) {
	d.require(eventually(catchUpTimeout, func() error {
		state = d.describe(liveTopic)
		return d.plan.verifyAtLimit(state)
	}))
	return state
}

// Kafka keeps up to a segment more than the limit. Quorate keeps a little less, because it trims whole batches.
func (p servicePlan) verifyAtLimit(state topicState) error {
	least, most := p.retentionBytes()*3/4, p.retentionBytes()+p.segmentBytes()
	for partition := range int32(p.partitions) {
		switch s := state[partition]; {
		case s.start == 0:
			return fmt.Errorf("partition %d has never been trimmed; it has %d bytes, and its limit is %d", partition, s.bytes, p.retentionBytes())
		case s.bytes < least || s.bytes > most:
			return fmt.Errorf("partition %d is not at its limit: it has %d bytes instead of %d to %d", partition, s.bytes, least, most)
		}
	}
	return nil
}

// The records that were trimmed between two states, for each record that was appended.
func trimmedShare(before, after topicState) (float64, error) {
	var trimmed, appended int64
	for partition, s := range after {
		trimmed += s.start - before[partition].start
		appended += s.end - before[partition].end
	}
	if trimmed <= 0 || appended <= 0 {
		return 0, fmt.Errorf("%d records were trimmed while %d were appended; raise RATE or DURATION", trimmed, appended)
	}
	return float64(trimmed) / float64(appended), nil
}

// With fewer replicas in sync, Kafka would have done less work for each record.
func (d *deployment) requireInSync() {
	admin := kadm.NewClient(d.client())
	defer admin.Close()
	topics := must(admin.ListTopics(ctx, liveTopic, compactedTopic))
	d.require(topics.Error())
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if len(p.ISR) != len(p.Replicas) {
			d.require(fmt.Errorf("partition %d of %s has only the in-sync replicas %v", p.Partition, p.Topic, p.ISR))
		}
	})
}

// A partition's size is that of its largest replica.
func (d *deployment) describe(topic string) topicState {
	admin := kadm.NewClient(d.client())
	defer admin.Close()
	starts := byPartition(listed(admin.ListStartOffsets(ctx, topic)))
	state, partitions := topicState{}, kadm.TopicsSet{}
	for partition, end := range byPartition(listed(admin.ListEndOffsets(ctx, topic))) {
		state[partition] = partitionState{start: starts[partition], end: end}
		partitions.Add(topic, partition)
	}
	must(admin.DescribeAllLogDirs(ctx, partitions)).Each(func(dir kadm.DescribedLogDir) {
		d.require(dir.Err)
		dir.Topics.Each(func(replica kadm.DescribedLogDirPartition) {
			s := state[replica.Partition]
			s.bytes = max(s.bytes, replica.Size)
			state[replica.Partition] = s
		})
	})
	return state
}

func (d *deployment) totalBytes(topic string) (bytes int64) {
	for _, s := range d.describe(topic) {
		bytes += s.bytes
	}
	return bytes
}

// Fails the run if the request, or one of its partitions, has failed.
func listed(offsets kadm.ListedOffsets, err error) kadm.ListedOffsets {
	check(err)
	check(offsets.Error())
	return offsets
}

func byPartition(offsets kadm.ListedOffsets) map[int32]int64 {
	found := map[int32]int64{}
	offsets.Each(func(o kadm.ListedOffset) { found[o.Partition] = o.Offset })
	return found
}
