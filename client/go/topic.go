package quorate

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "quorate/internal/quoratev1"
)

// MaxPartitions is the most partitions that a topic can have.
const MaxPartitions = 10_000

// The attributes in which a topic is stored. proto/src/topics.rs explains them.
const (
	attributeID          = "kafka.id"
	attributePartitions  = "kafka.partitions"
	attributeCreated     = "kafka.created"
	attributeCreating    = "kafka.creating"
	attributeDeleting    = "kafka.deleting"
	attributePartitionOf = "kafka.partition_of"
)

const (
	// How often producers and workers check whether their topic has grown.
	topicRefresh = 5 * time.Second
	// Calls in flight for one topic. There are many, so that those to a group that is down time out together.
	topicConcurrency = 512
	// How long a call waits for the newest definition of a topic, before it accepts an older one.
	definitionTimeout = 2 * time.Second
)

// TopicInfo describes a topic. Any log is a topic of at least one partition.
type TopicInfo struct {
	Name string
	// Partitions has each partition at its number.
	Partitions []PartitionInfo
}

// PartitionInfo describes the log of a partition.
type PartitionInfo struct {
	LogInfo
	// Err is set if the partition is lost, or its group is down. LogInfo has only the name then.
	Err error
}

// DescribeTopic returns the partitions of a topic. It fails with [ErrLogNotFound] if there is no such topic.
func (c *Client) DescribeTopic(ctx context.Context, name string) (TopicInfo, error) {
	found, err := c.findTopicDespiteOutage(ctx, name)
	if err != nil {
		return TopicInfo{}, err
	}
	partitions := make([]PartitionInfo, found.partitions)
	// The errors are part of the result.
	_ = forPartitions(0, found.partitions, func(index int) *Error {
		partitions[index] = c.describePartition(ctx, found, index)
		return nil
	})
	return TopicInfo{name, partitions}, nil
}

func (c *Client) describePartition(ctx context.Context, found topic, index int) PartitionInfo {
	log, err := c.findPartition(ctx, found, index)
	if err != nil {
		return PartitionInfo{LogInfo{Name: found.logName(index)}, err}
	}
	return PartitionInfo{LogInfo: logFromWire(log)}
}

// A topic, as its first log describes it.
type topic struct {
	first      *pb.LogInfo
	partitions int
}

// Returns an empty string if the log lacks the attribute.
func attribute(log *pb.LogInfo, name string) string {
	for _, entry := range log.GetAttributes().GetEntries() {
		if entry.Name == name {
			return entry.Value
		}
	}
	return ""
}

// A number of partitions in an attribute. It is 1 if the attribute is absent, and 0 if it is invalid.
func countAttribute(log *pb.LogInfo, name string) int {
	text := attribute(log, name)
	if text == "" {
		return 1
	}
	count, err := strconv.Atoi(text)
	if err != nil || count < 1 || count > MaxPartitions {
		return 0
	}
	return count
}

func topicOf(first *pb.LogInfo) (topic, *Error) {
	found := topic{first, countAttribute(first, attributePartitions)}
	switch {
	case attribute(first, attributeDeleting) != "":
		return topic{}, newError(ErrLogNotFound,
			"the topic %q is being deleted", first.Name)
	case found.partitions == 0 || found.partitions > 1 && found.id() == "":
		return topic{}, newError(ErrInvalid, "the attributes %s and %s of the log %q are invalid; delete the log",
			attributeID, attributePartitions, first.Name)
	}
	return found, nil
}

func (t topic) id() string { return attribute(t.first, attributeID) }

func (t topic) logName(index int) string { return partitionName(t.first.Name, index) }

func partitionName(topic string, index int) string {
	if index == 0 {
		return topic
	}
	return topic + "/" + strconv.Itoa(index)
}

// The topic for which a log was created as a partition after the first, and its index. They are zero for other logs.
func partitionOf(log *pb.LogInfo) (topic string, index int) {
	slash := strings.LastIndex(log.GetName(), "/")
	if slash < 1 || attribute(log, attributePartitionOf) == "" {
		return "", 0
	}
	topic = log.Name[:slash]
	index, err := strconv.Atoi(log.Name[slash+1:])
	if err != nil || index < 1 || index >= MaxPartitions || partitionName(topic, index) != log.Name {
		return "", 0
	}
	return topic, index
}

// Whether a log with the name of one of the partitions belongs to this topic, and not to another one of the same name.
func (t topic) owns(log *pb.LogInfo) bool {
	switch {
	case log.Name != t.first.Name:
		return attribute(log, attributePartitionOf) == t.id()
	case t.id() == "":
		return log.Incarnation == t.first.Incarnation
	default:
		return attribute(log, attributeID) == t.id()
	}
}

func (t topic) needsKeys() bool {
	table := t.first.Table
	return table != nil && table.Limits.GetCleanup().GetPolicy() != pb.CleanupPolicy_CLEANUP_POLICY_DELETE
}

func (t topic) isCopy() bool { return t.first.Mirror != "" || t.first.Copying != "" }

// The number of partitions that must exist.
func (t topic) created() int {
	if attribute(t.first, attributeCreating) == "" {
		return t.partitions
	}
	return max(countAttribute(t.first, attributeCreated), 1)
}

func (c *Client) findTopic(ctx context.Context, name string, level Level) (topic, *Error) {
	first, _, err := c.describe(ctx, name, Consistency{Level: level})
	if err != nil {
		return topic{}, err
	}
	return topicOf(first)
}

// The newest description of a topic. It fails if the topic was deleted.
func (c *Client) currentTopic(ctx context.Context, known topic) (topic, *Error) {
	current, err := c.findTopic(ctx, known.first.Name, Linearizable)
	if err == nil && !known.owns(current.first) {
		return topic{}, newError(ErrLogRecreated, "the topic %q was deleted and created again", known.first.Name)
	}
	return current, err
}

// Accepts an older description if the first partition's group has no leader, so that the other partitions stay usable.
func (c *Client) findTopicDespiteOutage(ctx context.Context, name string) (topic, *Error) {
	ctx, cancel := c.limited(ctx)
	defer cancel()
	deadline, _ := ctx.Deadline()
	quick, cancel := context.WithTimeout(ctx, min(definitionTimeout, time.Until(deadline)/2))
	defer cancel()
	if found, err := c.findTopic(quick, name, Linearizable); err == nil || !err.Retryable && err.cause == nil {
		return found, err
	}
	if older, err := c.findTopic(ctx, name, Eventual); err == nil || err.Kind != ErrLogNotFound {
		return older, err
	}
	// Only the leader can say that there is no such topic.
	return c.findTopic(ctx, name, Linearizable)
}

// Calls grown whenever the topic has more partitions, until the context ends.
func (c *Client) watchTopic(ctx context.Context, known topic, grown func(topic)) {
	for c.sleep(ctx, topicRefresh) {
		// After an error the last description stays. The partitions report their own failures.
		found, err := c.currentTopic(ctx, known)
		if err == nil && found.partitions > known.partitions {
			known = found
			grown(found)
		}
	}
}

// Describes the log of a partition. The error is retryable if the log is still being created or copied.
func (c *Client) findPartition(ctx context.Context, t topic, index int) (*pb.LogInfo, *Error) {
	if log, err := c.ownLog(ctx, t, index); log != nil || err != nil {
		return log, err
	}
	name := t.first.Name
	current, err := c.currentTopic(ctx, t)
	switch {
	case err != nil:
		return nil, err
	case current.isCopy():
		return nil, broken(EffectNone, "partition %d of %q has not been copied to this cluster yet", index, name)
	case index >= current.created():
		return nil, broken(EffectNone, "partition %d of %q has not been created yet",
			index, name)
	}
	// The creation may have finished between the two calls.
	if log, err := c.ownLog(ctx, t, index); log != nil || err != nil {
		return log, err
	}
	err = newError(ErrLogNotFound, "partition %[1]d of %[2]q is lost; restore it with `quorate restore --from "+
		"ARCHIVE --logs %[2]s`, or recreate it empty with `quorate topic recreate %[2]s --partition %[1]d`", index, name)
	err.lostPartition = true
	return nil, err
}

// Like findPartition, but waits for a log that is still being created or copied.
func (c *Client) awaitPartition(ctx context.Context, t topic, index int) (*pb.LogInfo, *Error) {
	ctx, cancel := c.limited(ctx)
	defer cancel()
	log, err := c.findPartition(ctx, t, index)
	for err != nil && err.Retryable && c.sleep(ctx, maxBackoff) {
		log, err = c.findPartition(ctx, t, index)
	}
	return log, err
}

// Returns nil if the partition's log is missing, or another log has its name.
func (c *Client) ownLog(ctx context.Context, t topic, index int) (*pb.LogInfo, *Error) {
	log, err := c.logIfAny(ctx, t.logName(index))
	if log == nil || !t.owns(log) {
		return nil, err
	}
	return log, nil
}

// Returns nil if there is no such log.
func (c *Client) logIfAny(ctx context.Context, name string) (*pb.LogInfo, *Error) {
	log, _, err := c.describe(ctx, name, Consistency{Level: Linearizable})
	if err != nil && err.Kind == ErrLogNotFound {
		return nil, nil
	}
	return log, err
}

// Describes a partition as a read with this consistency sees it. Only the leader can say that it is missing.
func (c *Client) readPartition(ctx context.Context, t topic, index int, consistency Consistency) (*pb.LogInfo, *Error) {
	if index == 0 {
		return t.first, nil
	}
	consistency.Bookmark = Bookmark{}
	log, _, err := c.describe(ctx, t.logName(index), consistency)
	if err == nil && !t.owns(log) || err != nil && isLogGone(err) {
		return c.findPartition(ctx, t, index)
	}
	return log, err
}

// Describes a topic and all its partitions. The error names the first partition that is lost or can't be reached.
func (c *Client) findPartitions(ctx context.Context, name string, consistency Consistency) (topic, []*pb.LogInfo, *Error) {
	found, err := c.Table(name).topic(ctx, consistency)
	if err != nil {
		return topic{}, nil, err
	}
	logs := make([]*pb.LogInfo, found.partitions)
	return found, logs, forPartitions(0, found.partitions, func(index int) (err *Error) {
		logs[index], err = c.readPartition(ctx, found, index, consistency)
		return err.inPartition(name, index)
	})
}

// Takes a step for each partition from first to before end, and returns the error of the lowest one that fails.
func forPartitions(first, end int, step func(index int) *Error) *Error {
	failures := make([]*Error, end)
	slots := make(chan struct{}, topicConcurrency)
	var steps sync.WaitGroup
	for index := first; index < end; index++ {
		slots <- struct{}{}
		steps.Go(func() {
			failures[index] = step(index)
			<-slots
		})
	}
	steps.Wait()
	for _, err := range failures {
		if err != nil {
			return err
		}
	}
	return nil
}
