package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"versus/report"
)

// One replay of the history.
type coldReplay struct {
	records int
	seconds float64
	// What the servers read from the disk meanwhile.
	diskBytes int64
	// The figures of the live load meanwhile.
	figures report.Figures
}

// Reads the whole history, and fails the run unless every record arrives once and in order.
func (d *deployment) replayHistory() (replay coldReplay) {
	since, disk, next := time.Now(), diskReads(d.pids), nextOffsets{}
	d.readToEnd(historyTopic, func(r *kgo.Record) {
		d.require(next.advance(r))
		replay.records++
	})
	replay.seconds, replay.diskBytes = time.Since(since).Seconds(), diskReads(d.pids)-disk
	if written := historyPartitions * d.plan.historyBatches() * fillBatchRecords; replay.records != written {
		d.require(fmt.Errorf("%s has %d records instead of %d", historyTopic, replay.records, written))
	}
	return replay
}

// Reads a topic that gets no new records, and has no empty partition.
func (d *deployment) readToEnd(topic string, see func(*kgo.Record)) {
	client := d.client(kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500*time.Millisecond))
	// Close in the background, because it may wait for the last fetch.
	defer func() { go client.Close() }()
	unfinished := byPartition(listed(kadm.NewClient(client).ListEndOffsets(ctx, topic)))
	for len(unfinished) > 0 {
		timeout, cancel := context.WithTimeout(ctx, stallTimeout)
		fetches := client.PollFetches(timeout)
		cancel()
		if err := fetches.Err(); err != nil {
			d.require(fmt.Errorf("reading %s: %w", topic, err))
		}
		fetches.EachRecord(func(r *kgo.Record) {
			see(r)
			if r.Offset+1 == unfinished[r.Partition] {
				delete(unfinished, r.Partition)
			}
		})
	}
}

// The figures of several replays, as if they had been a single long one.
func summarizeReplays(replays []coldReplay, historyBytes int64) report.Figures {
	var records, seconds, diskBytes, jitSeconds, otherSeconds, memoryMiB float64
	for _, r := range replays {
		records += float64(r.records)
		seconds += r.seconds
		diskBytes += float64(r.diskBytes)
		jitSeconds += r.figures[report.JITCores] * r.seconds
		otherSeconds += r.figures[report.OtherCores] * r.seconds
		memoryMiB = max(memoryMiB, r.figures[report.AllNodes])
	}
	return report.Figures{
		report.ReplayRecords: records / seconds,
		report.ReplayDisk:    diskBytes / float64(historyBytes) / float64(len(replays)),
		report.ReplaySeconds: seconds,
		report.AllNodes:      memoryMiB,
		report.JITCores:      jitSeconds / seconds,
		report.OtherCores:    otherSeconds / seconds,
	}
}
