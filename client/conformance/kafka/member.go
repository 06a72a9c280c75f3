package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member that uses franz-go.
type franzConsumer struct {
	client *kgo.Client
	id     int
}

func joinWithFranz(g *group, id int, onAssigned assignmentListener) consumer {
	client := connect(append(memberOptions(g.name, g.topic, g.protocol), kgo.DisableAutoCommit(),
		// The callback runs between polls, and before the client asks for the committed offsets.
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, assigned map[string][]int32) {
			onAssigned(assigned[g.topic], time.Now())
		}))...)
	return franzConsumer{client: client, id: id}
}

func (c franzConsumer) poll(life context.Context) []*kgo.Record {
	fetches := c.client.PollFetches(life)
	checkFetches(strconv.Itoa(c.id), fetches)
	return fetches.Records()
}

func (c franzConsumer) commit(last []*kgo.Record) error {
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return c.client.CommitRecords(limited, last...)
}

func (c franzConsumer) allowRebalance() { c.client.AllowRebalance() }

func (c franzConsumer) leave() { c.client.CloseAllowingRebalance() }

// The options of a group's member. The protocol is a value of Kafka's setting `group.protocol`; empty means classic.
func memberOptions(group, topic, protocol string) []kgo.Opt {
	options := []kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.Rack(os.Getenv("KAFKA_RACK")),
		kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(500 * time.Millisecond), kgo.RebalanceTimeout(10 * time.Second),
		// By default, the client hides an offset that is out of range, and continues elsewhere.
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
	}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer(), kgo.WithHooks(noFallback{}))
	}
	return options
}

// franz-go silently falls back to the classic protocol, and the run would then test less than it says.
type noFallback struct{}

func (noFallback) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.JoinGroup.Int16() {
		log.Fatal("the client has fallen back to the classic group protocol")
	}
}

// Ends the program if a consumer has lost its position, and logs its other errors.
func checkFetches(member string, fetches kgo.Fetches) {
	fetches.EachError(func(_ string, partition int32, err error) {
		if _, lost := errors.AsType[*kgo.ErrDataLoss](err); lost || errors.Is(err, kerr.OffsetOutOfRange) {
			log.Fatalf("member %s was reset in partition %d: %v", member, partition, err)
		} else if !errors.Is(err, context.DeadlineExceeded) {
			log.Printf("member %s, partition %d: %v", member, partition, err)
		}
	})
}
