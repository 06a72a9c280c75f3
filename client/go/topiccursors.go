package quorate

import (
	"context"
	"errors"
	"io"
	"time"

	pb "quorate/internal/quoratev1"
)

// GroupLag says how far a consumer group is behind: the workers that share a cursor's name, or one of Kafka's groups.
type GroupLag struct {
	// Cursor is the name of its cursors. Those of Kafka's groups start with "kafka:".
	Cursor string
	// Partitions has the number of unacknowledged records of each partition. Where the group has no cursor yet, all
	// records count.
	Partitions []uint64
	// Records is their sum.
	Records uint64

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// TopicLag returns the lag of each consumer group, sorted by the cursor's name. It fails if a partition is lost or
// can't be reached, and names it.
func (c *Client) TopicLag(ctx context.Context, name string) ([]GroupLag, error) {
	request := &pb.DescribeTopicRequest{Name: name, WithLag: true}
	answer, err := askAboutTopic(ctx, c, name, false,
		func(ctx context.Context, stub pb.TopicServiceClient) (*pb.DescribeTopicResponse, error) {
			return stub.DescribeTopic(ctx, request)
		})
	if err != nil {
		return nil, err
	}
	var groups []GroupLag
	for _, lag := range answer.Lag {
		group := GroupLag{Cursor: lag.Cursor, Partitions: lag.Records}
		for _, behind := range lag.Records {
			group.Records += behind
		}
		groups = append(groups, group)
	}
	return groups, nil
}

// A topic's partitions, and its cursors by name and then by log. An empty cursor selects all.
func (c *Client) topicCursors(
	ctx context.Context, name, cursor string,
) ([]*pb.LogInfo, map[string]map[string]CursorInfo, *Error) {
	_, logs, err := c.findPartitions(ctx, name, Consistency{Level: Linearizable})
	if err != nil {
		return nil, nil, err
	}
	listed, err := c.listCursors(ctx, CursorQuery{Topic: name, Cursor: cursor})
	cursors := map[string]map[string]CursorInfo{}
	for _, one := range listed {
		if cursors[one.Name] == nil {
			cursors[one.Name] = map[string]CursorInfo{}
		}
		cursors[one.Name][one.Log] = one.CursorInfo
	}
	return logs, cursors, err
}

// How far a record's timestamp may be ahead of this machine's clock.
const maxClockSkew = time.Minute

// RewindTopic moves a cursor in all partitions, for example to [FromOldest], [FromEnd] or [FromTime], and returns it by
// partition. Its workers lose their claims. Where the cursor is missing, it is created as an ordered one.
//
// It is not atomic: after an error whose effect is unknown, repeat it.
func (c *Client) RewindTopic(ctx context.Context, name, cursor string, to Start) ([]CursorInfo, error) {
	if cursor == "" {
		return nil, newError(ErrInvalid, "a cursor has a name")
	}
	if err := checkTopicStart(to, Consistency{}); err != nil {
		return nil, err
	}
	if to.kind == startTime && to.value > uint64(time.Now().Add(maxClockSkew).UnixMilli()) {
		return nil, newError(ErrInvalid, "the time is in the future; to skip all records, move the cursor to the end")
	}
	logs, cursors, err := c.topicCursors(ctx, name, cursor)
	if err != nil {
		return nil, err
	}
	moves := make([]CursorOptions, len(logs))
	err = forPartitions(0, len(logs), func(index int) *Error {
		log := logs[index]
		shared := cursors[cursor][log.Name].Shared
		place, failure := c.placeOf(ctx, log, to, shared)
		moves[index] = CursorOptions{Shared: shared, To: place, Incarnation: log.Incarnation}
		return asError(failure).inPartition(name, index)
	})
	if err != nil {
		return nil, err
	}
	moved := make([]CursorInfo, len(logs))
	err = forPartitions(0, len(logs), func(index int) *Error {
		var failure error
		moved[index], failure = c.AsLogs().SetCursor(ctx, logs[index].Name, cursor, moves[index])
		return asError(failure).inPartition(name, index)
	})
	if err == nil {
		return moved, nil
	}
	if len(logs) > 1 {
		err = err.within("the cursor may have moved in only some partitions").withEffect(EffectUnknown)
	}
	return nil, err
}

// Where a read from this start would begin. A shared cursor can't be among the compacted records.
func (c *Client) placeOf(ctx context.Context, log *pb.LogInfo, start Start, shared bool) (CursorPlace, error) {
	switch start {
	case Start{}, FromOldest():
		return AtOldest(), nil
	case FromEnd():
		return AtEnd(), nil
	}
	reader, err := c.AsLogs().Read(ctx, log.Name, ReadOptions{
		From: start, MaxRecords: 1, Consistency: Consistency{Level: Linearizable}, Incarnation: log.Incarnation,
		Compacted: !shared, uncompacted: shared,
	})
	if err != nil {
		return CursorPlace{}, err
	}
	defer reader.Close()
	first, err := reader.Next(ctx)
	if errors.Is(err, io.EOF) {
		return AtOffset(reader.header.NextOffset), nil
	}
	// The reader reaches its end here, so the stream is not reset.
	_, _ = reader.Next(ctx)
	return AtOffset(first.Offset), err
}
