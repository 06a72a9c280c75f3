package quorate

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	pb "quorate/internal/quoratev1"
)

// Kafka's rule, which also excludes "." and "..".
var topicName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)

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

// CreateTopic creates a topic, which Kafka's clients can use too. Repeating the call finishes an interrupted creation.
// It never replaces a lost partition: [PartitionInfo.Err] reports that.
//
// It needs the permissions create and read on all partitions, and configure on the first. It fails with [ErrInvalid] if
// another log has the name of a partition.
func (c *Client) CreateTopic(ctx context.Context, name string, options TopicOptions) (TopicInfo, error) {
	if options.Partitions == 0 {
		options.Partitions = 1
	}
	if !topicName.MatchString(name) || name == "." || name == ".." {
		return TopicInfo{}, newError(ErrInvalid, `a topic's name is 1 to 249 of A-Z a-z 0-9 . _ -, and neither "." nor ".."`)
	}
	if options.Partitions < 1 || options.Partitions > MaxPartitions {
		return TopicInfo{}, newError(ErrInvalid, "a topic has 1 to %d partitions, not %d", MaxPartitions, options.Partitions)
	}
	random := NewProducerID()
	id := fmt.Sprintf("%x-%x-%x-%x-%x", random[:4], random[4:6], random[6:8], random[8:10], random[10:])
	found, err := c.findTopic(ctx, name, Linearizable)
	if err != nil && err.Kind == ErrLogNotFound {
		found, err = c.beginTopic(ctx, name, id, options)
	}
	if err != nil {
		return TopicInfo{}, err
	}
	if err := c.finishTopic(ctx, found); err != nil {
		err = err.withEffect(EffectUnknown)
		err.Message = fmt.Sprintf("the topic %q may lack partitions until its creation is repeated: %s", name, err.Message)
		return TopicInfo{}, err
	}
	if found.id() != id && !options.IfAbsent {
		return TopicInfo{}, newError(ErrLogExists, "the topic %q already exists", name)
	}
	return c.DescribeTopic(ctx, name)
}

// Creates the first log, which defines the topic. Returns another topic if that has taken the name.
func (c *Client) beginTopic(ctx context.Context, name, id string, options TopicOptions) (topic, *Error) {
	entries := []*pb.Attribute{
		{Name: attributeID, Value: id}, {Name: attributePartitions, Value: strconv.Itoa(options.Partitions)},
	}
	if options.Partitions > 1 {
		entries = append(entries, &pb.Attribute{Name: attributeCreating, Value: "true"})
	}
	if err := c.checkNewTopic(ctx, topic{&pb.LogInfo{Name: name}, options.Partitions}); err != nil {
		// The log in the way may be a partition that a concurrent call has created.
		if found, missing := c.findTopic(ctx, name, Linearizable); missing == nil {
			return found, nil
		}
		return topic{}, err.withEffect(EffectNone)
	}
	answer, err := c.sendCreate(ctx, &pb.CreateLogRequest{
		Name: name, IfAbsent: true, Attributes: &pb.Attributes{Entries: entries},
		Retention: Retention{MaxAge: options.MaxAge, MaxBytes: options.MaxBytes}.toWire(),
	})
	if err != nil {
		return topic{}, err
	}
	return topicOf(answer.Log)
}

// Checks that no log is in the way, and that the caller may finish the creation. While a topic is marked as unfinished,
// a lost partition would come back empty.
func (c *Client) checkNewTopic(ctx context.Context, planned topic) *Error {
	if planned.partitions == 1 {
		// A topic of this name may have lost its first log. A caller that can't see that may still create one log.
		second, _, _ := c.describe(ctx, planned.logName(1), Consistency{Level: Linearizable})
		if attribute(second, attributePartitionOf) != "" {
			return newError(ErrInvalid, "the topic %q has lost its partition 0; restore it, or delete the topic",
				planned.first.Name)
		}
		return nil
	}
	// Nodes authorize a call before anything else, and no log has this incarnation.
	probe := &pb.SetAttributesRequest{Name: planned.first.Name, Incarnation: new(^uint64(0))}
	if err := c.setAttributes(ctx, probe); err != nil && err.Kind != ErrLogNotFound && err.Kind != ErrLogRecreated {
		return err
	}
	return forPartitions(1, planned.partitions, func(index int) *Error {
		_, _, err := c.describe(ctx, planned.logName(index), Consistency{Level: Linearizable})
		switch {
		case err == nil:
			return nameTaken(planned, index)
		case err.Kind == ErrLogNotFound:
			return nil
		}
		return err
	})
}

func nameTaken(t topic, index int) *Error {
	return newError(ErrInvalid, "the topic %q needs the name of the log %q, which is not one of its partitions; use "+
		"another name, or restore or delete the topic that left it behind", t.first.Name, t.logName(index))
}

// Creates the partitions that a topic has yet to get, with the limits of the first, and records that they exist.
func (c *Client) finishTopic(ctx context.Context, found topic) *Error {
	if found.isCopy() || found.created() >= found.partitions {
		return nil
	}
	first := found.first
	err := forPartitions(found.created(), found.partitions, func(index int) *Error {
		answer, err := c.sendCreate(ctx, &pb.CreateLogRequest{
			Name: found.logName(index), IfAbsent: true, Retention: first.Retention, Table: first.Table.GetLimits(),
			Attributes: &pb.Attributes{Entries: []*pb.Attribute{{Name: attributePartitionOf, Value: found.id()}}},
		})
		if err == nil && !found.owns(answer.Log) {
			return nameTaken(found, index)
		}
		return err
	})
	if err != nil {
		return err
	}
	entries := slices.DeleteFunc(slices.Clone(first.Attributes.Entries), func(entry *pb.Attribute) bool {
		return entry.Name == attributeCreating || entry.Name == attributeCreated
	})
	entries = append(entries, &pb.Attribute{Name: attributeCreated, Value: strconv.Itoa(found.partitions)})
	err = c.setAttributes(ctx, &pb.SetAttributesRequest{
		Name: first.Name, Attributes: &pb.Attributes{Entries: entries},
		Incarnation: &first.Incarnation, ExpectedVersion: &first.Attributes.Version,
	})
	if err == nil || err.Kind != ErrConflict {
		return err
	}
	changed, err := c.findTopic(ctx, first.Name, Linearizable)
	if err != nil {
		return err
	}
	return c.finishTopic(ctx, changed)
}

func (c *Client) setAttributes(ctx context.Context, request *pb.SetAttributesRequest) *Error {
	_, _, err := perform(ctx, c, writeCall(request.Name, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.SetAttributesResponse, error) {
			return stub.SetAttributes(ctx, request)
		}))
	return err
}
