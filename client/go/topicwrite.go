package quorate

import (
	"cmp"
	"context"
	"slices"
)

// Repeats a write that was refused because one of its tables is a topic with several partitions. Each part goes to the
// partitions that have its keys.
func (c *Client) writePartitions(ctx context.Context, session *Session, parts []AppendPart) ([]Appended, *Error) {
	routed := make([]AppendPart, len(parts))
	var older []AppendPart
	for at, part := range parts {
		targets, err := (&Table{client: c, session: session, name: part.Log}).route(ctx, part)
		if err != nil {
			return nil, err.withEffect(EffectNone)
		}
		if len(targets) > 1 && len(parts) > 1 {
			return nil, notAtomic(part.Log)
		}
		last := len(targets) - 1
		older = append(older, targets[:last]...)
		routed[at] = targets[last]
	}
	// The newest row comes last, so that an interrupted deletion uncovers no older value.
	for at, part := range older {
		if _, err := c.writeLogs(ctx, session, []AppendPart{part}); err != nil {
			return nil, partlyWritten(err, at)
		}
	}
	appended, err := c.writeLogs(ctx, session, routed)
	return appended, partlyWritten(err, len(older))
}

func partlyWritten(err *Error, partitions int) *Error {
	if err == nil || partitions == 0 {
		return err
	}
	return err.within("the key was changed in only some of its partitions, so repeat the call").withEffect(EffectUnknown)
}

func notAtomic(name string) *Error {
	return newError(ErrInvalid, "these keys are in several partitions of %q, and no write is atomic across them; "+
		"nothing was written. Write one key at a time and without conditions, or use Table.Partition", name)
}

// Returns a copy of the part for each log that it must change, in order. There is at least one.
func (t *Table) route(ctx context.Context, part AppendPart) ([]AppendPart, *Error) {
	current := Consistency{Level: Linearizable}
	found, err := t.topic(ctx, current)
	if err != nil || found.partitions == 1 {
		return []AppendPart{part}, err
	}
	options := part.Options
	if options.ExpectedOffset != nil || options.WriterEpoch != 0 || options.Producer != (ProducerID{}) {
		return nil, newError(ErrInvalid, "%q has %d partitions, each with its own writer epoch, offsets and producer "+
			"sequences; nothing was written. Use Table.Partition", t.name, found.partitions)
	}
	keys := part.keys()
	s, err := t.search(ctx, found, keys, current)
	switch {
	case err != nil && err.Kind == ErrNotAllowed && !part.needsAllRows():
		s = search{topic: found, failures: []*Error{err}}
	case err != nil:
		return nil, err.within("nothing was written, because the partitions of %q can't be searched", t.name)
	}
	if err := s.checkComplete(); err != nil && part.needsAllRows() {
		return nil, err.within("nothing was written")
	}
	indexes, err := s.partitionsFor(part, keys)
	if err != nil {
		return nil, err
	}
	for _, condition := range part.If {
		if condition.partition != nil && !slices.Equal(indexes, []int{*condition.partition}) {
			return nil, newError(ErrKeyMismatch, "the key's row is no longer in the partition of this version")
		}
		if err := s.checkUnambiguous(ctx, t.client, condition); err != nil {
			return nil, err
		}
	}
	var targets []AppendPart
	for _, index := range indexes {
		incarnation, err := s.incarnationOf(ctx, t.client, index)
		if err != nil {
			return nil, err
		}
		target := part
		target.Log = found.logName(index)
		target.Options.Incarnation = cmp.Or(options.Incarnation, incarnation)
		targets = append(targets, target)
	}
	s.warnIfIncomplete(t.client)
	return targets, nil
}

// The partitions that have the part's keys, with the newest row last, or else the partition for new keys.
func (s search) partitionsFor(part AppendPart, keys []string) ([]int, *Error) {
	var indexes []int
	for _, key := range keys {
		rows := s.rows[key]
		if deletion, isDeleted := s.deleted[key]; isDeleted {
			// Only there is the write certain to be later than the deletion, whatever the leaders' clocks say.
			if len(part.If) > 0 {
				rows = nil
			}
			rows = append([]heldRow{deletion}, rows...)
		}
		if len(rows) == 0 {
			indexes = append(indexes, PartitionFor([]byte(key), s.topic.partitions))
		} else if len(keys) == 1 && slices.Contains(part.If, IfAbsent(key)) {
			// This partition refuses the write.
			return []int{rows[0].partition}, nil
		}
		for _, row := range slices.Backward(rows) {
			indexes = append(indexes, row.partition)
		}
	}
	indexes = slices.Compact(indexes)
	if len(indexes) > 1 && (len(keys) > 1 || part.isConditional()) {
		return nil, notAtomic(s.topic.first.Name)
	}
	return indexes, nil
}

func (s search) incarnationOf(ctx context.Context, client *Client, index int) (uint64, *Error) {
	if s.answers != nil && s.answers[index] != nil {
		return s.answers[index].Header.Incarnation, nil
	}
	log, err := client.findPartition(ctx, s.topic, index)
	return log.GetIncarnation(), err
}

// The keys of the records and of the conditions, each once. A part that was sent has at least one.
func (p AppendPart) keys() []string {
	var keys []string
	for _, record := range p.Records {
		keys = append(keys, string(record.Key))
	}
	for _, condition := range p.If {
		keys = append(keys, condition.Key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (p AppendPart) isConditional() bool { return len(p.If) > 0 || p.Options.Incarnation != 0 }

// A plain put becomes the newest row wherever it goes. After a deletion or an expiry, an older row would come back.
func (p AppendPart) needsAllRows() bool {
	return p.isConditional() || slices.ContainsFunc(p.Records, func(record Record) bool {
		return record.Deleted || record.TTL != nil && *record.TTL != NeverExpire
	})
}
