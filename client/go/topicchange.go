package quorate

import (
	"context"
	"math"
	"strconv"
	"time"

	pb "quorate/internal/quoratev1"
)

// TopicOptions are the settings of a new topic. `quorate topic configure` changes these and all others.
type TopicOptions struct {
	// Partitions limits how many workers can share the topic. Default: 1.
	Partitions int
	// IfAbsent: if the topic exists, return it instead of failing with [ErrLogExists]. It keeps its partitions and its
	// settings.
	IfAbsent bool
	// MaxAge and MaxBytes limit what each partition keeps, as in [Retention].
	MaxAge   time.Duration
	MaxBytes uint64
}

// Sends one request about a topic to the leader of its partition 0.
func askAboutTopic[T any](
	ctx context.Context, c *Client, name string, write bool, invoke func(context.Context, pb.TopicServiceClient) (T, error),
) (T, *Error) {
	what := call{log: name, repeatable: true, long: true}
	answer, _, err := perform(ctx, c, what, unaryAt(c, write, func(ctx context.Context, node *connection) (T, error) {
		return invoke(ctx, pb.NewTopicServiceClient(node.channel))
	}))
	return answer, err
}

func checkPartitions(count int) (uint32, *Error) {
	if count < 1 || count > MaxPartitions {
		return 0, newError(ErrInvalid, "a topic has 1 to %d partitions, not %d", MaxPartitions, count)
	}
	return uint32(count), nil
}

// CreateTopic creates a topic, which Kafka's clients can use too. It never replaces a lost partition:
// [PartitionInfo.Err] reports that. Once a change of a topic has begun, the cluster finishes it.
//
// It needs the permissions create and read on all partitions. It fails with [ErrInvalid] if another log has the name of
// a partition.
func (c *Client) CreateTopic(ctx context.Context, name string, options TopicOptions) (TopicInfo, error) {
	if options.Partitions == 0 {
		options.Partitions = 1
	}
	partitions, err := checkPartitions(options.Partitions)
	if err != nil {
		return TopicInfo{}, err
	}
	if err := checkUnits(options.MaxAge); err != nil {
		return TopicInfo{}, err
	}
	nonce := NewProducerID()
	request := &pb.CreateTopicRequest{Name: name, Partitions: partitions, Settings: map[string]string{}, Nonce: nonce[:]}
	if options.MaxAge > 0 {
		request.Settings["retention.ms"] = strconv.FormatInt(options.MaxAge.Milliseconds(), 10)
	}
	if options.MaxBytes > 0 {
		request.Settings["retention.bytes"] = strconv.FormatUint(min(options.MaxBytes, math.MaxInt64), 10)
	}
	_, err = askAboutTopic(ctx, c, name, true,
		func(ctx context.Context, stub pb.TopicServiceClient) (*pb.CreateTopicResponse, error) {
			return stub.CreateTopic(ctx, request)
		})
	if err != nil && (err.Kind != ErrLogExists || !options.IfAbsent) {
		return TopicInfo{}, err
	}
	return c.DescribeTopic(ctx, name)
}

// GrowTopic adds partitions until the topic has this many. Records stay where they are, but most keys are sent to
// another partition afterwards.
//
// It needs the same permissions as [Client.CreateTopic], and configure on the first partition. It fails with
// [ErrInvalid] if the topic has more partitions.
func (c *Client) GrowTopic(ctx context.Context, name string, partitions int) (TopicInfo, error) {
	count, err := checkPartitions(partitions)
	if err != nil {
		return TopicInfo{}, err
	}
	request := &pb.ChangeTopicRequest{Name: name, Change: &pb.ChangeTopicRequest_Partitions{Partitions: count}}
	_, err = askAboutTopic(ctx, c, name, true,
		func(ctx context.Context, stub pb.TopicServiceClient) (*pb.ChangeTopicResponse, error) {
			return stub.ChangeTopic(ctx, request)
		})
	if err != nil && !err.lostPartition {
		return TopicInfo{}, err
	}
	return c.DescribeTopic(ctx, name)
}

// DeleteTopic deletes a topic with all its records and cursors, and the partitions that earlier topics of its name left
// behind.
//
// It needs the permission delete on all partitions, and configure on the first. It fails with [ErrLogNotFound] if there
// was nothing to delete, and with [ErrInvalid] while scheduled records wait for the topic.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	_, err := askAboutTopic(ctx, c, name, true,
		func(ctx context.Context, stub pb.TopicServiceClient) (*pb.DeleteTopicResponse, error) {
			return stub.DeleteTopic(ctx, &pb.DeleteTopicRequest{Name: name})
		})
	// An earlier attempt, whose answer was lost, may have deleted it.
	if err == nil || err.Kind == ErrLogNotFound && err.Effect != EffectNone {
		return nil
	}
	return err
}
