package quorate

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// A topic keeps one record for each id, although another key or a growth sends the new record to another partition.
//
// Each caller writes its row, then reads the id in all partitions, and cancels every row but the latest. Of two
// concurrent callers, at least one sees both rows. All callers must agree on which is the latest, so the order is that
// of client/src/schedule/replace.rs.

// The order of the rows of one id. As in a scan, the lowest partition wins a tie.
type rowVersion struct {
	time      time.Time
	partition int
	offset    uint64
}

func (v rowVersion) compare(other rowVersion) int {
	return cmp.Or(
		v.time.Compare(other.time), cmp.Compare(other.partition, v.partition), cmp.Compare(v.offset, other.offset),
	)
}

func versionOf(row heldRow) rowVersion {
	return rowVersion{unixTime(row.TimestampMs), row.partition, row.Offset}
}

type waitingRow struct {
	rowVersion
	table *Table
}

// Writes a row to a partition, and cancels those that it replaces.
func (s *Schedule) replace(ctx context.Context, found topic, index int, row Record) *Error {
	earlier, err := s.findEverywhere(ctx, found, string(row.Key))
	if err != nil {
		return err.withEffect(EffectNone)
	}
	written, err := s.write(ctx, found, index, row)
	if err != nil {
		return err
	}
	own := rowVersion{written.Time, index, written.FirstOffset}
	if len(earlier) > 0 {
		own, err = s.overtake(ctx, own, earlier[len(earlier)-1].rowVersion, row)
	}
	if err == nil {
		err = s.cancelReplaced(ctx, found, own, string(row.Key))
	}
	if err != nil {
		return err.within("the record is scheduled, but an earlier one with its id may still wait").
			withEffect(EffectApplied)
	}
	return nil
}

// The clocks of two groups differ a little, so a row can get an earlier time than the one that it replaces. This waits
// for that time and writes the row again, unless it was delivered or replaced meanwhile.
func (s *Schedule) overtake(ctx context.Context, own, replaced rowVersion, row Record) (rowVersion, *Error) {
	for own.compare(replaced) < 0 {
		behind := replaced.time.Sub(own.time) + time.Millisecond
		if behind > s.client.timeout {
			return own, newError(ErrUnavailable, "the dates in partition %d are ahead", replaced.partition)
		}
		// The next call notices if the context or the client has ended.
		s.client.sleep(ctx, behind)
		table, err := s.table(ctx, own.partition)
		if table == nil {
			return own, err
		}
		written, failure := table.Write(ctx, []Record{row}, AppendOptions{}, IfOffset(string(row.Key), own.offset))
		if failure != nil {
			return own, unlessChanged(asError(failure))
		}
		own = rowVersion{written.Time, own.partition, written.FirstOffset}
	}
	return own, nil
}

func (s *Schedule) cancelReplaced(ctx context.Context, found topic, own rowVersion, id string) *Error {
	waiting, err := s.findEverywhere(ctx, found, id)
	if len(waiting) == 0 {
		return err
	}
	// The caller's row may have been delivered already, and has replaced the earlier ones all the same.
	latest := waiting[len(waiting)-1].rowVersion
	if own.compare(latest) > 0 {
		latest = own
	}
	for _, row := range waiting {
		if row.compare(latest) >= 0 {
			break
		}
		_, failure := row.table.Delete(ctx, id, IfOffset(id, row.offset))
		if err := unlessChanged(asError(failure)); err != nil {
			return err.inPartition(s.log, row.partition)
		}
	}
	return nil
}

// The rows of an id, the latest last.
func (s *Schedule) findEverywhere(ctx context.Context, found topic, id string) ([]waitingRow, *Error) {
	rows := make([]waitingRow, found.partitions)
	err := forPartitions(0, found.partitions, func(index int) *Error {
		table, err := s.table(ctx, index)
		if table == nil {
			return err.inPartition(s.log, index)
		}
		answer, failure := table.Get(ctx, id, Consistency{Level: Linearizable})
		if row := answer.Row; row != nil {
			rows[index] = waitingRow{rowVersion{row.Time, index, row.Offset}, table}
		}
		return unlessChanged(asError(failure)).inPartition(s.log, index)
	})
	if err != nil {
		return nil, err
	}
	rows = slices.DeleteFunc(rows, func(row waitingRow) bool { return row.table == nil })
	slices.SortFunc(rows, func(a, b waitingRow) int { return a.compare(b.rowVersion) })
	return rows, nil
}

// Returns nil if the row has changed since it was read, or its schedule is gone.
func unlessChanged(err *Error) *Error {
	if err != nil && (err.Kind == ErrKeyMismatch || isLogGone(err) && err.Effect == EffectNone) {
		return nil
	}
	return err
}
