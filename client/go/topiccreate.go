package quorate

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"time"

	pb "quorate/internal/quoratev1"
)

// Kafka's rule, which also excludes "." and "..".
var topicName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)

// No log has this incarnation. Nodes authorize a call before anything else, so one that names it only shows whether the
// caller has the permission.
const noIncarnation = ^uint64(0)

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
	if err := checkTopic(name, options.Partitions); err != nil {
		return TopicInfo{}, err
	}
	if err := checkUnits(options.MaxAge); err != nil {
		return TopicInfo{}, err
	}
	id := newTopicID()
	found, err := c.findTopic(ctx, name, Linearizable)
	if err != nil && err.Kind == ErrLogNotFound {
		found, err = c.beginTopic(ctx, name, id, options)
	}
	if err != nil {
		return TopicInfo{}, err
	}
	if err := c.finishTopic(ctx, found); err != nil {
		return TopicInfo{}, err.within("the topic %q may lack partitions until its creation is repeated", name).
			withEffect(EffectUnknown)
	}
	if found.id() != id && !options.IfAbsent {
		return TopicInfo{}, newError(ErrLogExists, "the topic %q already exists", name)
	}
	return c.DescribeTopic(ctx, name)
}

func checkTopic(name string, partitions int) *Error {
	if !topicName.MatchString(name) || name == "." || name == ".." {
		return newError(ErrInvalid, `a topic's name is 1 to 249 of A-Z a-z 0-9 . _ -, and neither "." nor ".."`)
	}
	if partitions < 1 || partitions > MaxPartitions {
		return newError(ErrInvalid, "a topic has 1 to %d partitions, not %d", MaxPartitions, partitions)
	}
	return nil
}

func newTopicID() string {
	random := NewProducerID()
	return fmt.Sprintf("%x-%x-%x-%x-%x", random[:4], random[4:6], random[6:8], random[8:10], random[10:])
}

// Creates the first log, which defines the topic. Returns another topic if that has taken the name.
func (c *Client) beginTopic(ctx context.Context, name, id string, options TopicOptions) (topic, *Error) {
	earlier, err := c.logIfAny(ctx, name)
	if attribute(earlier, attributeDeleting) != "" {
		err = c.removeTopic(ctx, earlier)
	}
	if err != nil {
		return topic{}, err
	}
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

func (c *Client) checkNewTopic(ctx context.Context, planned topic) *Error {
	// A topic of this name may have lost its first log. A caller that can't see that may still create one log.
	second, _ := c.logIfAny(ctx, planned.logName(1))
	if _, index := partitionOf(second); index > 0 {
		return newError(ErrInvalid, "the topic %q has lost its partition 0; restore it, or delete the topic",
			planned.first.Name)
	}
	if planned.partitions == 1 {
		return nil
	}
	return c.checkNewPartitions(ctx, planned, 1)
}

// Checks that no log is in the way of the partitions from this index on, and that the caller may finish their creation.
// While a topic is marked as unfinished, a lost partition would come back empty.
func (c *Client) checkNewPartitions(ctx context.Context, planned topic, from int) *Error {
	absent := &pb.LogInfo{Name: planned.first.Name, Incarnation: noIncarnation}
	if _, err := c.changeAttributes(ctx, absent, nil); err != nil {
		return err
	}
	// No log can have a limit of 0.
	probe := &pb.CreateLogRequest{
		Name: planned.logName(planned.partitions - 1), IfAbsent: true, Retention: &pb.Retention{MaxBytes: new(uint64(0))},
	}
	if _, err := c.sendCreate(ctx, probe); err != nil && err.Kind != ErrInvalid && err.Kind != ErrConflict {
		return err
	}
	return forPartitions(from, planned.partitions, func(index int) *Error {
		log, err := c.logIfAny(ctx, planned.logName(index))
		if log == nil {
			return err
		}
		return checkReplaceable(planned, log)
	})
}

// Refuses a log in the place of a new partition, unless an earlier topic of that name left it behind empty.
func checkReplaceable(t topic, log *pb.LogInfo) *Error {
	if _, index := partitionOf(log); index > 0 && log.StartOffset == log.NextOffset && log.Table.GetKeys() == 0 {
		return nil
	}
	return newError(ErrInvalid, "the topic %q needs the name of the log %q, which is not one of its partitions; use "+
		"another name, or restore or delete the topic that left it behind", t.first.Name, log.Name)
}

// Creates the partitions that a topic has yet to get, and records that they exist.
func (c *Client) finishTopic(ctx context.Context, found topic) *Error {
	if found.isCopy() || found.created() >= found.partitions {
		return nil
	}
	err := forPartitions(found.created(), found.partitions, func(index int) *Error {
		return c.createPartition(ctx, found, index)
	})
	if err != nil {
		return err
	}
	changes := map[string]string{attributeCreating: "", attributeCreated: strconv.Itoa(found.partitions)}
	if stored, err := c.changeAttributes(ctx, found.first, changes); stored != nil || err != nil {
		return err
	}
	changed, err := c.currentTopic(ctx, found)
	if err != nil {
		return err
	}
	return c.finishTopic(ctx, changed)
}

// Creates a partition with the limits of the first, unless it exists.
func (c *Client) createPartition(ctx context.Context, found topic, index int) *Error {
	request := &pb.CreateLogRequest{
		Name: found.logName(index), IfAbsent: true, Retention: found.first.Retention, Table: found.first.Table.GetLimits(),
		Attributes: found.partitionAttributes(index),
	}
	for {
		answer, err := c.sendCreate(ctx, request)
		log := answer.GetLog()
		if err != nil && err.Kind == ErrLogExists {
			// An ordinary log has the table's name.
			log, _, err = c.describe(ctx, request.Name, Consistency{Level: Linearizable})
		}
		if err != nil || found.owns(log) {
			return err
		}
		// A partition is created after its topic. So if this topic still exists, the log is from an earlier one.
		if _, err := c.currentTopic(ctx, found); err != nil {
			return err
		}
		if err := checkReplaceable(found, log); err != nil {
			return err
		}
		if err := c.deleteIfPresent(ctx, log.Name, log.Incarnation); err != nil {
			return err
		}
	}
}
