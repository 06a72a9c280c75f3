package main

// The commands of the workload `application`. Each of them ends within its time limit, and the suite
// decides whether to repeat it.

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// It outlasts a gateway's lease, so that the client's own retries reach the successor.
const commandTimeout = 30 * time.Second

// A fetch has only a few records, so that a topic can be compacted between two fetches of a reader.
// The orders are never compacted, and the checks must read all of them in one attempt.
func fetchBytes(name string) int32 {
	if topic, _ := partitionOf(name); topic == "app.orders" {
		return 1 << 20
	}
	return 4 << 10
}

var applicationCommands = map[string]func(context.Context, *kgo.Client, command) (any, error){
	"send": send, "load": load, "epochs": epochs, "epoch-end": epochEnd, "groups": groups, "committed": committed,
	"open": open, "poll": poll, "stage": stage, "end": end, "leave": leave,
}

func forApplication(client *kgo.Client, c command) answer {
	run, found := applicationCommands[c.Do]
	if !found {
		log.Fatalf("there is no command %q", c.Do)
	}
	limited, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	result, err := run(limited, client, c)
	if err != nil {
		return failure(err)
	}
	return answer{"ok": result}
}

type place struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// A record with a key. Without a value, it is a tombstone.
type entry struct {
	Key   string  `json:"key"`
	Value *string `json:"value"`
	Place place   `json:"place"`
}

// Produces records by key, and returns their places. After an error, any of them may be stored.
func send(ctx context.Context, client *kgo.Client, c command) (any, error) {
	records := make([]*kgo.Record, len(c.Entries))
	for at, entry := range c.Entries {
		records[at] = &kgo.Record{Topic: c.Log, Key: []byte(entry.Key)}
		if entry.Value != nil {
			records[at].Value = []byte(*entry.Value)
		}
	}
	return produceAll(ctx, client, records)
}

func produceAll(ctx context.Context, client *kgo.Client, records []*kgo.Record) ([]place, error) {
	places := make([]place, len(records))
	results := make(chan error, len(records))
	for at, record := range records {
		client.Produce(ctx, record, func(r *kgo.Record, err error) {
			places[at] = place{r.Partition, r.Offset}
			results <- err
		})
	}
	for range records {
		select {
		case err := <-results:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			// An idempotent producer never gives up a batch that it has sent.
			return nil, ctx.Err()
		}
	}
	return places, nil
}

// Reads a partition from an offset until a fetch reaches the high watermark.
func load(ctx context.Context, client *kgo.Client, c command) (any, error) {
	entries := []entry{}
	for next := c.From; ; {
		// Without a wait, the high watermark is exact.
		fetched, after, err := fetch(ctx, client, c.Log, next, fetchBytes(c.Log), 0)
		if err != nil {
			return nil, err
		}
		for _, record := range fetched.Records {
			read := entry{Key: string(record.Key), Place: place{record.Partition, record.Offset}}
			if record.Value != nil {
				read.Value = new(string(record.Value))
			}
			entries = append(entries, read)
		}
		if next = after; next >= fetched.HighWatermark {
			return entries, nil
		}
	}
}

// Returns the leader epoch of each partition of a topic.
func epochs(ctx context.Context, client *kgo.Client, c command) (any, error) {
	topic, err := describeTopic(ctx, client, c.Log)
	if err != nil {
		return nil, err
	}
	all := make([]int32, len(topic.Partitions))
	for _, partition := range topic.Partitions {
		if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
			return nil, err
		}
		all[partition.Partition] = partition.LeaderEpoch
	}
	return all, nil
}

// Asks where a leader epoch ends, as a consumer does to find out whether its position is still valid.
func epochEnd(ctx context.Context, client *kgo.Client, c command) (any, error) {
	topic, partition := partitionOf(c.Log)
	asked := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	asked.Partition = partition
	asked.LeaderEpoch = c.Epoch
	request := kmsg.NewPtrOffsetForLeaderEpochRequest()
	request.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{asked}},
	}
	response, err := request.RequestWith(ctx, anyGateway(client))
	if err != nil {
		return nil, err
	}
	found := response.Topics[0].Partitions[0]
	return found.EndOffset, kerr.ErrorForCode(found.ErrorCode)
}

// Returns the names of all groups.
func groups(ctx context.Context, client *kgo.Client, _ command) (any, error) {
	response, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	names := []string{}
	for _, group := range response.Groups {
		names = append(names, group.Group)
	}
	return names, kerr.ErrorForCode(response.ErrorCode)
}

// Returns a group's committed offset in a partition, or 0 if it has none.
func committed(ctx context.Context, client *kgo.Client, c command) (any, error) {
	topic, partition := partitionOf(c.Log)
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = c.Group
	request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	if len(response.Topics) == 0 {
		return nil, fmt.Errorf("the answer lacks %s", topic)
	}
	found := response.Topics[0].Partitions[0]
	return max(found.Offset, 0), kerr.ErrorForCode(found.ErrorCode)
}
