package main

// The commands of the workload `transactions`. The program is one worker, and each command is one step of a
// transaction, so that the suite knows what was sent when it kills the program.

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	mostRecords = 32
	pollTimeout = 500 * time.Millisecond
	// A member that can't leave in this time is removed when its session expires.
	leaveTimeout = 3 * time.Second
)

var session *kgo.GroupTransactSession

// Joins the group, and fences earlier producers with the same transactional id.
func open(ctx context.Context, _ *kgo.Client, c command) (any, error) {
	options := append(memberOptions(c.Group, c.Log, c.Protocol),
		kgo.TransactionalID(c.ID), kgo.TransactionTimeout(time.Duration(c.TimeoutMs)*time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	var err error
	if session, err = kgo.NewGroupTransactSession(withConnection(options)...); err != nil {
		return nil, err
	}
	_, _, err = session.Client().ProducerID(ctx)
	return nil, err
}

// Returns the places of the next input records, if there are any.
func poll(ctx context.Context, _ *kgo.Client, c command) (any, error) {
	limited, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	fetches := session.PollRecords(limited, mostRecords)
	checkFetches(c.ID, fetches)
	places := []place{}
	for _, record := range fetches.Records() {
		places = append(places, place{record.Partition, record.Offset})
	}
	return places, nil
}

// Begins a transaction, produces each value to its log, and returns the offsets that the gateways have answered.
func stage(ctx context.Context, _ *kgo.Client, c command) (any, error) {
	if err := session.Begin(); err != nil {
		return nil, err
	}
	records := make([]*kgo.Record, len(c.Records))
	for at, value := range c.Records {
		topic, partition := partitionOf(c.Logs[at])
		records[at] = &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}
	}
	places, err := produceAll(ctx, session.Client(), records)
	offsets := []int64{}
	for _, place := range places {
		offsets = append(offsets, place.Offset)
	}
	return offsets, err
}

// Ends the transaction together with the offsets of its input, and returns whether it was committed. After a
// rebalance, the client aborts it in any case.
func end(ctx context.Context, _ *kgo.Client, c command) (any, error) {
	return session.End(ctx, kgo.TransactionEndTry(c.Commit))
}

func leave(ctx context.Context, _ *kgo.Client, _ command) (any, error) {
	limited, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	return nil, session.Client().LeaveGroupContext(limited)
}
