package quorate

import (
	"context"
	"slices"
	"strconv"
	"time"

	pb "quorate/internal/quoratev1"
)

// One conditional write to a topic's first log decides each change. The other logs follow in steps that any program may
// repeat, so these must stay the steps of client/src/topic/.

// GrowTopic adds partitions until the topic has this many. Repeating the call finishes an interrupted growth. Records
// stay where they are, but most keys are sent to another partition afterwards.
//
// It needs the same permissions as [Client.CreateTopic], and fails with [ErrInvalid] if the topic has more partitions.
func (c *Client) GrowTopic(ctx context.Context, name string, partitions int) (TopicInfo, error) {
	if err := checkTopic(name, partitions); err != nil {
		return TopicInfo{}, err
	}
	found, err := c.beginGrowth(ctx, name, partitions)
	if err != nil {
		return TopicInfo{}, err
	}
	if err := c.finishTopic(ctx, found); err != nil {
		return TopicInfo{}, err.within("the topic %q may lack partitions until its growth is repeated", name).
			withEffect(EffectUnknown)
	}
	return c.DescribeTopic(ctx, name)
}

// Stores the new number of partitions, unless the topic has it already.
func (c *Client) beginGrowth(ctx context.Context, name string, partitions int) (topic, *Error) {
	for {
		found, err := c.findTopic(ctx, name, Linearizable)
		if err != nil || found.partitions == partitions {
			return found, err
		}
		if found.partitions > partitions {
			return topic{}, newError(ErrInvalid, "%q already has %d partitions, and can only get more",
				name, found.partitions)
		}
		if err := c.checkNewPartitions(ctx, topic{found.first, partitions}, found.partitions); err != nil {
			// The log in the way may be a partition that a concurrent call has added.
			newer, missing := c.findTopic(ctx, name, Linearizable)
			if missing == nil && newer.partitions != found.partitions {
				continue
			}
			return topic{}, err.withEffect(EffectNone)
		}
		changes := map[string]string{
			attributePartitions: strconv.Itoa(partitions),
			attributeCreating:   "true",
			attributeGrownFrom:  found.growths(time.Now()),
		}
		if found.id() == "" {
			changes[attributeID] = newTopicID()
		}
		if found.created() > 1 {
			changes[attributeCreated] = strconv.Itoa(found.created())
		}
		first, err := c.changeAttributes(ctx, found.first, changes)
		if err != nil {
			return topic{}, err
		}
		if first != nil {
			return topicOf(first)
		}
	}
}

// DeleteTopic deletes a topic with all its records and cursors, and the partitions that earlier topics of its name left
// behind. Repeating the call finishes an interrupted deletion.
//
// It needs the permissions delete and read on all partitions, and configure on the first. It fails with
// [ErrLogNotFound] if there was nothing to delete, and with [ErrInvalid] while scheduled records wait for the topic.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	first, err := c.logIfAny(ctx, name)
	if err != nil {
		return err
	}
	if first != nil {
		if first, err = c.markForDeletion(ctx, first); err != nil {
			return err
		}
		err = c.removeTopic(ctx, first)
	}
	hadLeftovers := false
	if err == nil {
		hadLeftovers, err = c.removeLeftovers(ctx, name)
	}
	switch {
	case err != nil:
		return err.within("the topic %q may be partly deleted, so repeat the call", name).withEffect(EffectUnknown)
	case first == nil && !hadLeftovers:
		return newError(ErrLogNotFound, "there is no topic %q", name)
	}
	return nil
}

// Makes a topic unknown to clients before it loses a partition. One log alone is deleted in a single step.
func (c *Client) markForDeletion(ctx context.Context, first *pb.LogInfo) (*pb.LogInfo, *Error) {
	if owner, index := partitionOf(first); index > 0 {
		return nil, newError(ErrInvalid, "%q is partition %d of the topic %q, which can only be deleted whole",
			first.Name, index, owner)
	}
	for attribute(first, attributeDeleting) == "" {
		found, err := topicOf(first)
		if err != nil {
			return nil, err
		}
		if err := c.checkDeletable(ctx, found); err != nil {
			return nil, err.withEffect(EffectNone)
		}
		if found.partitions == 1 {
			break
		}
		marked, err := c.changeAttributes(ctx, first, map[string]string{attributeDeleting: "true"})
		if marked != nil || err != nil {
			return marked, err
		}
		newer, err := c.logIfAny(ctx, first.Name)
		if err != nil || newer.GetIncarnation() != first.Incarnation {
			// Another caller has deleted the topic, so the remaining steps find nothing.
			return first, err
		}
		first = newer
	}
	return first, nil
}

// A deletion that can't be finished must not begin.
func (c *Client) checkDeletable(ctx context.Context, found topic) *Error {
	last := found.logName(found.partitions - 1)
	for _, name := range []string{found.first.Name, last} {
		if err := c.deleteIfPresent(ctx, name, noIncarnation); err != nil {
			return err
		}
	}
	// Each log is described before it is deleted.
	if _, err := c.logIfAny(ctx, last); err != nil {
		return err
	}
	return c.checkNothingScheduled(ctx, found)
}

// Deletes the logs of a topic that is marked or has one partition, the first one last.
func (c *Client) removeTopic(ctx context.Context, first *pb.LogInfo) *Error {
	marked := topic{first, countAttribute(first, attributePartitions)}
	err := forPartitions(1, marked.partitions, func(index int) *Error {
		log, err := c.ownLog(ctx, marked, index)
		if log == nil {
			return err
		}
		return c.deleteIfPresent(ctx, log.Name, log.Incarnation)
	})
	if err != nil {
		return err
	}
	return c.deleteIfPresent(ctx, first.Name, first.Incarnation)
}

// Deletes the partitions that earlier topics of this name left in the groups that answer, and reports whether there
// were any.
func (c *Client) removeLeftovers(ctx context.Context, name string) (bool, *Error) {
	logs, _, err := c.availableLogs(ctx, name+"/", Consistency{Level: Linearizable})
	if err != nil {
		return false, err
	}
	// A partition is created after its topic, so the topic is looked up after the list.
	current, err := c.logIfAny(ctx, name)
	if err != nil {
		return false, err
	}
	leftovers := slices.DeleteFunc(logs.Logs, func(log *pb.LogInfo) bool {
		owner, _ := partitionOf(log)
		return owner != name || attribute(log, attributePartitionOf) == attribute(current, attributeID)
	})
	return len(leftovers) > 0, forPartitions(0, len(leftovers), func(at int) *Error {
		return c.deleteIfPresent(ctx, leftovers[at].Name, leftovers[at].Incarnation)
	})
}

// Succeeds if that incarnation is gone afterwards, whoever deleted it.
func (c *Client) deleteIfPresent(ctx context.Context, name string, incarnation uint64) *Error {
	if err := c.AsLogs().deleteLog(ctx, name, incarnation, true); err != nil && !isLogGone(err) {
		return err
	}
	return nil
}
