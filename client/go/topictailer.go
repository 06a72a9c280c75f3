package quorate

import (
	"context"
	"iter"
	"sync"
	"time"

	pb "quorate/internal/quoratev1"
)

// TopicTailOptions say how to follow a topic. The zero value starts at the end of each partition.
type TopicTailOptions struct {
	// From applies to each partition, so it can't be an offset. Partitions that are added later start at their oldest
	// record.
	From Start
	// Consistency says how fresh each partition's tail must be. It can't have a bookmark.
	Consistency Consistency
	// OnTrimmed is like [TailOptions.OnTrimmed]. It runs on any goroutine, one call at a time.
	OnTrimmed func(partition int, first, next uint64)
	// ResumeTimeout is like [TailOptions.ResumeTimeout], for each partition.
	ResumeTimeout time.Duration

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// TopicTailer follows all partitions of a topic, and notices added ones within a few seconds. It returns each
// partition's records once and in order, including those that compaction has kept.
//
// Use it from one goroutine at a time.
type TopicTailer struct {
	client  *Client
	options TopicTailOptions
	// Unbuffered. Waiting senders are served in order, so the partitions take turns.
	batches chan partitionBatch
	// Received and not yet returned.
	ready partitionBatch
	// Ends with the tailer. Its cause is the first failure of a partition.
	root context.Context
	stop context.CancelCauseFunc
	// Held while OnTrimmed runs.
	reporting sync.Mutex
}

type partitionBatch struct {
	partition int
	records   []ReadRecord
}

// TailTopic follows a topic. It returns when all partitions have answered, and the context is for the start only. Its
// errors are those of [Client.Tail], and name the partition.
func (c *Client) TailTopic(ctx context.Context, name string, options TopicTailOptions) (*TopicTailer, error) {
	if err := checkTopicStart(options.From, options.Consistency); err != nil {
		return nil, err
	}
	found, logs, err := c.findPartitions(ctx, name, options.Consistency)
	if err != nil {
		return nil, err
	}
	t := &TopicTailer{client: c.AsLogs(), options: options, batches: make(chan partitionBatch)}
	t.root, t.stop = context.WithCancelCause(c.root)
	err = forPartitions(0, len(logs), func(index int) *Error {
		return t.follow(ctx, name, index, logs[index], options.From).inPartition(name, index)
	})
	if err != nil {
		t.Close()
		return nil, err
	}
	// If the client has been closed since, Next reports that.
	c.spawn(func() { t.followAdded(found) })
	return t, nil
}

// Opens the tail of one partition, and passes on its records in the background.
func (t *TopicTailer) follow(ctx context.Context, name string, index int, log *pb.LogInfo, from Start) *Error {
	options := TailOptions{
		From: from, Consistency: t.options.Consistency, Incarnation: log.Incarnation,
		ResumeTimeout: t.options.ResumeTimeout, Compacted: true,
	}
	if t.options.OnTrimmed != nil {
		options.OnTrimmed = func(first, next uint64) {
			t.reporting.Lock()
			defer t.reporting.Unlock()
			t.options.OnTrimmed(index, first, next)
		}
	}
	tailer, err := t.client.tail(ctx, log.Name, options)
	if err != nil {
		return err
	}
	// If the client is closed, so is the tail.
	t.client.spawn(func() {
		defer tailer.Close()
		for t.root.Err() == nil {
			records, failure := tailer.batch(t.root)
			if failure != nil {
				t.stop(asError(failure).inPartition(name, index))
				return
			}
			select {
			case t.batches <- partitionBatch{index, records}:
			case <-t.root.Done():
			}
		}
	})
	return nil
}

func (t *TopicTailer) followAdded(known topic) {
	name := known.first.Name
	t.client.watchTopic(t.root, known, func(grown topic) {
		err := forPartitions(known.partitions, grown.partitions, func(index int) *Error {
			log, err := t.client.awaitPartition(t.root, grown, index)
			if err == nil {
				err = t.follow(t.root, name, index, log, FromOldest())
			}
			return err.inPartition(name, index)
		})
		if err != nil {
			t.stop(err)
		}
		known = grown
	})
}

// All returns the records as they are appended. An error is the last element; that includes the end of the context.
// When the loop ends, also by a break, the tailer is closed.
func (t *TopicTailer) All(ctx context.Context) iter.Seq2[TopicRecord, error] {
	return all(ctx, func(ctx context.Context) (*TopicRecord, error) {
		record, err := t.Next(ctx)
		return &record, err
	}, t.Close)
}

// Next waits for the next record of any partition. If the context ends, no record is lost: the next call continues. All
// other errors are final, as in [Tailer.Next]. Close the tailer when you need no more records.
func (t *TopicTailer) Next(ctx context.Context) (TopicRecord, error) {
	for len(t.ready.records) == 0 {
		select {
		case t.ready = <-t.batches:
		case <-ctx.Done():
			return TopicRecord{}, ended(ctx, EffectNone, "no record came in time")
		case <-t.root.Done():
			if t.client.root.Err() != nil {
				return TopicRecord{}, closedError()
			}
			return TopicRecord{}, context.Cause(t.root)
		}
	}
	record := t.ready.records[0]
	t.ready.records = t.ready.records[1:]
	return TopicRecord{ReadRecord: record, Partition: t.ready.partition}, nil
}

// Close ends the tail. It does no harm to close a tailer twice.
func (t *TopicTailer) Close() {
	t.stop(newError(ErrClosed, "the tailer was closed"))
	t.ready.records = nil
}
