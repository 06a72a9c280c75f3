package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The timestamps with which ListOffsets asks for a partition's bounds.
const (
	latest   = -1
	earliest = -2
)

// A group spans all topics, so each topic gets its own, as it does its own cursors.
func groupOf(c command) string {
	return c.Log + "." + c.Cursor
}

// Returns each partition's offset at a time, or at one of its bounds.
func offsetsAt(ctx context.Context, client *kgo.Client, topic string, timestamp int64) (map[int32]int64, error) {
	metadata, err := describe(ctx, client, topic)
	if err != nil {
		return nil, err
	}
	asked := kmsg.ListOffsetsRequestTopic{Topic: topic}
	for _, partition := range metadata.Partitions {
		one := kmsg.NewListOffsetsRequestTopicPartition()
		one.Partition = partition.Partition
		one.Timestamp = timestamp
		asked.Partitions = append(asked.Partitions, one)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{asked}
	response, err := request.RequestWith(ctx, gateway(client))
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for _, partition := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
			return nil, err
		}
		offsets[partition.Partition] = partition.Offset
	}
	return offsets, nil
}

// Commits offsets for a group without members, as `kafka-consumer-groups.sh --reset-offsets` does.
func rewind(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	timestamp := map[string]int64{"oldest": earliest, "end": latest, "": c.SinceMs}[c.Target]
	offsets, err := offsetsAt(ctx, client, c.Log, timestamp)
	if err != nil {
		return nil, err
	}
	metadata, err := describe(ctx, client, c.Log)
	if err != nil {
		return nil, err
	}
	topic := kmsg.OffsetCommitRequestTopic{Topic: c.Log, TopicID: metadata.TopicID}
	for partition, offset := range offsets {
		one := kmsg.NewOffsetCommitRequestTopicPartition()
		one.Partition = partition
		one.Offset = offset
		topic.Partitions = append(topic.Partitions, one)
	}
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = groupOf(c)
	request.Topics = []kmsg.OffsetCommitRequestTopic{topic}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	for _, partition := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
			return nil, err
		}
	}
	return answer{}, nil
}

func lag(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	ends, err := offsetsAt(ctx, client, c.Log, latest)
	if err != nil {
		return nil, err
	}
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = groupOf(c)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	behind := make([]*int64, len(ends))
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return nil, err
			}
			behind[partition.Partition] = new(ends[partition.Partition] - partition.Offset)
		}
	}
	return answer{"lag": behind}, kerr.ErrorForCode(response.ErrorCode)
}

// Consumes records as the only member of a group, and commits them.
func work(ctx context.Context, _ *kgo.Client, c command) (answer, error) {
	member := connect(kgo.ConsumeTopics(c.Log), kgo.ConsumerGroup(groupOf(c)), kgo.DisableAutoCommit())
	defer member.Close()
	done := []string{}
	for len(done) < c.Count {
		fetches := member.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, record := range fetches.Records() {
			done = append(done, string(record.Value))
		}
	}
	return answer{"done": done}, member.CommitUncommittedOffsets(ctx)
}
