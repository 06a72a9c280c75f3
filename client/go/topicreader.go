package quorate

import (
	"context"
	"iter"
)

// TopicRecord is a record with the partition that has it. In a compacted topic, the offsets of a partition have gaps.
type TopicRecord struct {
	ReadRecord
	Partition int

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// TopicReadOptions say what to read of a topic. The zero value is everything.
type TopicReadOptions struct {
	// From applies to each partition, so it can't be an offset.
	From Start
	// Consistency says how fresh each partition's answer must be. It can't have a bookmark.
	Consistency Consistency

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// ReadTopic returns the records of all partitions, one partition after the other, including those that compaction has
// kept. An error is the last element. It names the partition if one is lost or can't be reached.
//
//	for record, err := range client.ReadTopic(ctx, "orders", quorate.TopicReadOptions{}) { … }
func (c *Client) ReadTopic(ctx context.Context, name string, options TopicReadOptions) iter.Seq2[TopicRecord, error] {
	return func(yield func(TopicRecord, error) bool) {
		if err := c.readTopic(ctx, name, options, yield); err != nil {
			yield(TopicRecord{}, err)
		}
	}
}

func (c *Client) readTopic(
	ctx context.Context, name string, options TopicReadOptions, yield func(TopicRecord, error) bool,
) *Error {
	if err := checkTopicStart(options.From, options.Consistency); err != nil {
		return err
	}
	_, logs, err := c.findPartitions(ctx, name, options.Consistency)
	if err != nil {
		return err
	}
	for index, log := range logs {
		reader, failure := c.AsLogs().Read(ctx, log.Name, ReadOptions{
			From: options.From, Consistency: options.Consistency, Incarnation: log.Incarnation, Compacted: true,
		})
		if failure != nil {
			return asError(failure).inPartition(name, index)
		}
		for record, failure := range reader.All(ctx) {
			if failure != nil {
				return asError(failure).inPartition(name, index)
			}
			if !yield(TopicRecord{ReadRecord: record, Partition: index}, nil) {
				return nil
			}
		}
	}
	return nil
}

func checkTopicStart(start Start, consistency Consistency) *Error {
	if start.kind == startOffset || !consistency.Bookmark.IsZero() {
		return newError(ErrInvalid, "an offset or a bookmark belongs to one partition; use that partition's log")
	}
	return nil
}
