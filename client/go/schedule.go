package quorate

import (
	"cmp"
	"context"
	"slices"

	pb "quorate/internal/quoratev1"
)

// Schedule appends records to a log or a topic at a later time, exactly once. Until then they wait in a table next to
// each log, so the program need not keep running.
//
// All methods may be called from several goroutines.
type Schedule struct {
	client *Client
	log    string
}

// Schedule returns the schedule of a log or a topic, without calling a node.
func (c *Client) Schedule(log string) *Schedule { return &Schedule{c, log} }

// Append schedules a record and returns its id, which is random if id is empty. It replaces a waiting record with the
// same id. In a topic, the record goes to the partition of its key, or else to that of its id.
//
// It needs the permission append on the log. In a topic, an id also needs read. It fails with [ErrInvalid] if the log is
// a table or is fenced. With an error that may have had an effect, it also returns the id: repeat the call with it, or
// cancel it.
func (s *Schedule) Append(ctx context.Context, record Record, due Due, id string) (string, error) {
	ctx, cancel := s.client.limited(ctx)
	defer cancel()
	mayReplace := id != ""
	if !mayReplace {
		id = NewProducerID().String()
	}
	row, err := scheduledRow(id, record, due)
	if err != nil {
		return "", err
	}
	found, err := s.topic(ctx)
	if err != nil {
		return "", err
	}
	index := PartitionFor(row.Key, found.partitions)
	if record.Key != nil {
		index = PartitionFor(record.Key, found.partitions)
	}
	if mayReplace && found.partitions > 1 {
		err = s.replace(ctx, found, index, row)
	} else {
		_, err = s.write(ctx, found, index, row)
	}
	if err != nil {
		return id, err
	}
	return id, nil
}

// Cancel removes a waiting record. It returns false if no record with this id waits, for example because it has been
// appended already. It needs the permissions append and read on the log.
func (s *Schedule) Cancel(ctx context.Context, id string) (bool, error) {
	ctx, cancel := s.client.limited(ctx)
	defer cancel()
	partitions, err := s.partitions(ctx)
	if err != nil {
		return false, err
	}
	removed := make([]bool, partitions)
	failures := make([]*Error, partitions)
	err = forPartitions(0, partitions, func(index int) *Error {
		removed[index], failures[index] = s.cancelIn(ctx, index, id)
		return failures[index].inPartition(s.log, index)
	})
	if err == nil {
		return slices.Contains(removed, true), nil
	}
	mayHaveRemoved := func(failure *Error) bool { return failure != nil && failure.Effect != EffectNone }
	if slices.Contains(removed, true) || slices.ContainsFunc(failures, mayHaveRemoved) {
		err = err.withEffect(EffectUnknown)
	}
	return false, err
}

// List returns the waiting records, sorted by id. It needs the permission read on the log.
func (s *Schedule) List(ctx context.Context) ([]Scheduled, error) {
	partitions, err := s.partitions(ctx)
	if err != nil {
		return nil, err
	}
	byPartition := make([][]heldRow, partitions)
	err = forPartitions(0, partitions, func(index int) (err *Error) {
		byPartition[index], err = s.listIn(ctx, index)
		return err.inPartition(s.log, index)
	})
	if err != nil {
		return nil, err
	}
	rows := slices.Concat(byPartition...)
	slices.SortFunc(rows, func(a, b heldRow) int {
		return cmp.Or(compareKeys(a.Row, b.Row), versionOf(b).compare(versionOf(a)))
	})
	// While a record is being replaced, two partitions have its id.
	rows = slices.CompactFunc(rows, func(a, b heldRow) bool { return compareKeys(a.Row, b.Row) == 0 })
	var all []Scheduled
	for _, row := range rows {
		all = append(all, scheduledFromWire(row.Row, row.partition))
	}
	return all, nil
}

func (s *Schedule) topic(ctx context.Context) (topic, *Error) {
	found, err := s.client.findTopic(ctx, s.log, Linearizable)
	if s.client.asLogs {
		found.partitions = 1
	}
	return found, err
}

// The number of partitions that can have a schedule. A restore can leave a schedule without its log.
func (s *Schedule) partitions(ctx context.Context) (int, *Error) {
	found, err := s.topic(ctx)
	if err != nil && err.Kind == ErrLogNotFound {
		if table, failure := s.table(ctx, 0); table != nil || failure != nil {
			return 1, failure
		}
	}
	return found.partitions, err
}

// The table with a partition's scheduled records. It is nil if there is none.
func (s *Schedule) table(ctx context.Context, index int) (*Table, *Error) {
	name, err := scheduleName(partitionName(s.log, index))
	if err != nil {
		return nil, err
	}
	log, err := s.client.logIfAny(ctx, name)
	return s.confirmed(log), err
}

// Returns nil unless the log is a schedule. Any other table would let the rows expire without appending them.
func (s *Schedule) confirmed(log *pb.LogInfo) *Table {
	if !log.GetTable().GetLimits().GetSchedule() {
		return nil
	}
	return s.client.AsLogs().Table(log.Name).WithIncarnation(log.Incarnation)
}

func (s *Schedule) write(ctx context.Context, found topic, index int, row Record) (Appended, *Error) {
	written, err := s.put(ctx, found, index, row)
	if err != nil && isLogGone(err) && err.Effect == EffectNone {
		// A schedule is deleted with its log, which may have been created again.
		return s.put(ctx, found, index, row)
	}
	return written, err
}

func (s *Schedule) put(ctx context.Context, found topic, index int, row Record) (Appended, *Error) {
	table, err := s.table(ctx, index)
	if table == nil && err == nil {
		table, err = s.create(ctx, found, index)
	}
	if err != nil {
		// No record was scheduled, whatever has become of the table.
		return Appended{}, err.withEffect(EffectNone)
	}
	written, failure := table.Write(ctx, []Record{row}, AppendOptions{})
	return written, asError(failure)
}

func (s *Schedule) create(ctx context.Context, found topic, index int) (*Table, *Error) {
	target, err := s.client.findPartition(ctx, found, index)
	if err != nil {
		return nil, err
	}
	name, err := scheduleName(target.Name)
	if err != nil {
		return nil, err
	}
	request := &pb.CreateLogRequest{Name: name, IfAbsent: true, Table: &pb.TableLimits{Schedule: true}}
	answer, err := s.client.sendCreate(ctx, request)
	if err != nil {
		return nil, err
	}
	if table := s.confirmed(answer.Log); table != nil {
		return table, nil
	}
	return nil, newError(ErrLogExists, "a log that is not a schedule has the name %q, so nothing was scheduled", name)
}

func (s *Schedule) cancelIn(ctx context.Context, index int, id string) (bool, *Error) {
	table, err := s.table(ctx, index)
	if table == nil {
		return false, err
	}
	_, failure := table.Delete(ctx, id, IfPresent(id))
	// A retry of a deletion that took effect gets its first answer, and so never a mismatch.
	return failure == nil, unlessChanged(asError(failure))
}

func (s *Schedule) listIn(ctx context.Context, index int) ([]heldRow, *Error) {
	table, err := s.table(ctx, index)
	if table == nil {
		return nil, err
	}
	scanner, err := table.scan(ctx, ScanOptions{Consistency: Consistency{Level: Linearizable}})
	if err != nil {
		return nil, err
	}
	defer scanner.Close()
	var all []heldRow
	for {
		if err := scanner.fill(ctx); err != nil || len(scanner.ready) == 0 {
			return all, err
		}
		for _, row := range scanner.ready {
			all = append(all, heldRow{row, index})
		}
		scanner.ready = nil
	}
}

// Refuses the deletion of a topic while records wait for it, because it would stop at their partition.
func (c *Client) checkNothingScheduled(ctx context.Context, found topic) *Error {
	return forPartitions(0, found.partitions, func(index int) *Error {
		name, invalid := scheduleName(found.logName(index))
		if invalid != nil {
			return nil
		}
		log, err := c.logIfAny(ctx, name)
		if err != nil && err.Kind != ErrNotAllowed {
			return err
		}
		if table := log.GetTable(); table.GetLimits().GetSchedule() && table.Keys > 0 {
			return newError(ErrInvalid, "%d scheduled records wait for %q; nothing was deleted. Cancel them, or delete "+
				"the log %q first", table.Keys, found.logName(index), name)
		}
		return nil
	})
}
