package quorate

import (
	"cmp"
	"context"
	"slices"
	"time"

	pb "quorate/internal/quoratev1"
)

// Kafka's clients use different partitioners, and growth moves keys. So a key can be in any partition, or in several,
// and only the answers of all partitions prove that it has no row. The rules are those of client/src/topic/keys.rs.

// What all partitions of a topic have answered about some keys. They are read at different moments.
type search struct {
	topic topic
	// Both are by partition, and exactly one of them is set for each.
	answers  []*pb.GetKeysResponse
	failures []*Error
	// The rows of each key, the newest first.
	rows map[string][]heldRow
	// The deletion of each key whose newest record it is. The key's rows don't count then.
	deleted map[string]heldRow
}

type heldRow struct {
	*pb.Row
	partition int
}

// Orders the records of one key. Within one millisecond, a row wins over a deletion, and then the lowest partition.
func newestFirst(a, b heldRow) int {
	rank := func(row heldRow) int {
		if row.GetRecord().GetDeleted() {
			return MaxPartitions + row.partition
		}
		return row.partition
	}
	return cmp.Or(cmp.Compare(b.TimestampMs, a.TimestampMs), cmp.Compare(rank(a), rank(b)))
}

// Describes the table as a topic. A bookmark may be from another partition, so it is left out.
func (t *Table) topic(ctx context.Context, consistency Consistency) (topic, *Error) {
	consistency.Bookmark = Bookmark{}
	first, err := withinSession(ctx, t.session, t.name, t.withDefaults(consistency),
		func(required Consistency) (*pb.LogInfo, *pb.ReadHeader, *Error) {
			return t.client.describe(ctx, t.name, required)
		})
	if err != nil {
		return topic{}, err
	}
	return topicOf(first)
}

// Asks every partition for the keys, for at most half of the remaining time. It fails if none answers.
func (t *Table) search(ctx context.Context, found topic, keys []string, consistency Consistency) (search, *Error) {
	deadline, _ := ctx.Deadline()
	quick, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	s := search{
		topic:    found,
		answers:  make([]*pb.GetKeysResponse, found.partitions),
		failures: make([]*Error, found.partitions),
		rows:     map[string][]heldRow{},
		deleted:  map[string]heldRow{},
	}
	err := forPartitions(0, found.partitions, func(index int) *Error {
		s.answers[index], s.failures[index] = t.searchPartition(quick, found, index, keys, consistency)
		return s.failures[index]
	})
	if !slices.Contains(s.failures, nil) {
		return search{}, err
	}
	for index, answer := range s.answers {
		for _, row := range answer.GetRows() {
			key := string(row.GetRecord().GetKey())
			s.rows[key] = append(s.rows[key], heldRow{row, index})
		}
	}
	for _, rows := range s.rows {
		slices.SortFunc(rows, newestFirst)
	}
	for index, answer := range s.answers {
		for _, deletion := range answer.GetDeletions() {
			key := keys[deletion.KeyIndex]
			own := heldRow{&pb.Row{Record: &pb.Record{Deleted: true}, TimestampMs: deletion.TimestampMs}, index}
			newest, isKnown := s.deleted[key]
			if !isKnown && len(s.rows[key]) > 0 {
				newest, isKnown = s.rows[key][0], true
			}
			if !isKnown || newestFirst(own, newest) < 0 {
				s.deleted[key] = own
			}
		}
	}
	return s, nil
}

func (t *Table) searchPartition(
	ctx context.Context, found topic, index int, keys []string, consistency Consistency,
) (*pb.GetKeysResponse, *Error) {
	log, err := t.client.readPartition(ctx, found, index, t.withDefaults(consistency))
	if err != nil {
		return nil, err
	}
	if consistency.Bookmark.Incarnation != log.Incarnation {
		consistency.Bookmark = Bookmark{}
	}
	return t.Partition(index).WithIncarnation(log.Incarnation).getKeys(ctx, keys, consistency)
}

// Checks that all partitions have answered. The error is never [ErrLogNotFound], which a caller could take for the
// proof that there is no row.
func (s search) checkComplete() *Error {
	for index, failure := range s.failures {
		if failure == nil {
			continue
		}
		err := failure.within("a key may be in partition %d of %q, which can't be read", index, s.topic.first.Name)
		if isLogGone(err) {
			err.Kind = ErrUnavailable
			err.Retryable = false
		}
		return err
	}
	return nil
}

// Checks that one of the partitions has this incarnation, unless it is 0.
func (s search) checkIncarnation(incarnation uint64) *Error {
	hasIt := func(answer *pb.GetKeysResponse) bool { return answer.GetHeader().GetIncarnation() == incarnation }
	if incarnation == 0 || slices.ContainsFunc(s.answers, hasIt) {
		return nil
	}
	return cmp.Or(s.checkComplete(),
		newError(ErrLogRecreated, "no partition of %q has the incarnation %d", s.topic.first.Name, incarnation))
}

// Gets keys from the table, or from all partitions if the answer shows that it has several.
func (t *Table) getOrSearch(
	ctx context.Context, keys []string, consistency Consistency,
) (*pb.GetKeysResponse, int, *Error) {
	plain, refusal := t.getKeys(ctx, keys, consistency)
	// The refused incarnation or bookmark may be that of another partition.
	mayBeTopic := plain.GetHeader().GetPartitions() > 1 || refusal != nil && refusal.Kind == ErrLogRecreated
	if t.client.asLogs || !mayBeTopic {
		return plain, 0, refusal
	}
	// A replica that lags behind the first answer may not know the partitions yet.
	described := consistency
	if plain != nil {
		described = consistency.atLeast(positionFromWire(plain.Header.Position))
	}
	found, err := t.topic(ctx, described)
	if err != nil || found.partitions == 1 {
		return plain, 0, cmp.Or(refusal, err)
	}
	s, err := t.search(ctx, found, keys, consistency)
	if err != nil {
		return nil, 0, err
	}
	if err := cmp.Or(s.checkIncarnation(t.incarnation), s.checkIncarnation(consistency.Bookmark.Incarnation)); err != nil {
		return nil, 0, err
	}
	return s.newest(t.client, keys)
}

// The newest row of each key, with the header and the number of the first row's partition.
func (s search) newest(client *Client, keys []string) (*pb.GetKeysResponse, int, *Error) {
	incomplete := s.checkComplete()
	merged := &pb.GetKeysResponse{Header: s.answers[slices.Index(s.failures, nil)].Header}
	first := 0
	for _, key := range keys {
		rows := s.rows[key]
		if _, isDeleted := s.deleted[key]; isDeleted || len(rows) == 0 {
			if incomplete != nil {
				return nil, 0, incomplete
			}
			continue
		}
		if len(merged.Rows) == 0 {
			first = rows[0].partition
			merged.Header = s.answers[first].Header
		}
		merged.Rows = append(merged.Rows, rows[0].Row)
	}
	s.warnIfIncomplete(client)
	return merged, first, nil
}

func (s search) warnIfIncomplete(client *Client) {
	for index, failure := range s.failures {
		if failure != nil {
			client.warn(s.topic.logName(index), "this partition can't be searched, and may have other rows of a key",
				"error", failure.Message)
		}
	}
}
