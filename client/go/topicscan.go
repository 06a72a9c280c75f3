package quorate

import (
	"bytes"
	"container/heap"
	"context"
	"iter"

	pb "quorate/internal/quoratev1"
)

// TopicRow is a row with the partition that has it.
type TopicRow struct {
	Row
	Partition int

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// ScanTopic is [Table.Scan] for all partitions of a topic. The rows are sorted by key. If several partitions have a key,
// the record that was written last counts, also if it is a deletion.
// The partitions are read at different moments.
//
// An error is the last element. It names the partition if one is lost or can't be reached. FromOffset and a bookmark
// belong to one partition, and are refused.
func (c *Client) ScanTopic(ctx context.Context, name string, options ScanOptions) iter.Seq2[TopicRow, error] {
	return func(yield func(TopicRow, error) bool) {
		if err := c.scanTopic(ctx, name, options, yield); err != nil {
			yield(TopicRow{}, err)
		}
	}
}

func (c *Client) scanTopic(ctx context.Context, name string, options ScanOptions, yield func(TopicRow, error) bool) *Error {
	if options.FromOffset != nil || !options.Consistency.Bookmark.IsZero() {
		return newError(ErrInvalid, "an offset or a bookmark belongs to one partition; use Table.Partition")
	}
	_, logs, err := c.findPartitions(ctx, name, options.Consistency)
	if err != nil {
		return err
	}
	// The rows of each partition, and then the deletions of each, which hide older rows of the others.
	scanners := make([]*Scanner, 2*len(logs))
	defer func() {
		for _, scanner := range scanners {
			if scanner != nil {
				scanner.Close()
			}
		}
	}()
	err = forPartitions(0, len(scanners), func(source int) (err *Error) {
		index, own := source%len(logs), options
		own.MaxRows, own.deletions = 0, source >= len(logs)
		scanners[source], err = c.Table(name).Partition(index).WithIncarnation(logs[index].Incarnation).scan(ctx, own)
		return err.inPartition(name, index)
	})
	if err != nil {
		return err
	}
	next := &nextRows{reverse: options.Reverse}
	advance := func(source int) *Error {
		scanner := scanners[source]
		if err := scanner.fill(ctx); err != nil || len(scanner.ready) == 0 {
			return err.inPartition(name, source%len(logs))
		}
		heap.Push(next, heldRow{scanner.ready[0], source})
		scanner.ready = scanner.ready[1:]
		return nil
	}
	for index := range scanners {
		if err := advance(index); err != nil {
			return err
		}
	}
	var previous *pb.Row
	for count := uint64(0); next.Len() > 0; {
		row := heap.Pop(next).(heldRow)
		if (previous == nil || compareKeys(previous, row.Row) != 0) && row.partition < len(logs) {
			count++
			if !yield(TopicRow{Row: rowFromWire(row.Row), Partition: row.partition}, nil) || count == options.MaxRows {
				return nil
			}
		}
		previous = row.Row
		if err := advance(row.partition); err != nil {
			return err
		}
	}
	return nil
}

func compareKeys(a, b *pb.Row) int {
	return bytes.Compare(a.GetRecord().GetKey(), b.GetRecord().GetKey())
}

// A heap with the next row of each partition. Of the rows of one key, the newest comes first.
type nextRows struct {
	rows    []heldRow
	reverse bool
}

func (n *nextRows) Len() int      { return len(n.rows) }
func (n *nextRows) Swap(i, j int) { n.rows[i], n.rows[j] = n.rows[j], n.rows[i] }
func (n *nextRows) Push(row any)  { n.rows = append(n.rows, row.(heldRow)) }

func (n *nextRows) Less(i, j int) bool {
	if order := compareKeys(n.rows[i].Row, n.rows[j].Row); order != 0 {
		return (order < 0) != n.reverse
	}
	return newestFirst(n.rows[i], n.rows[j]) < 0
}

func (n *nextRows) Pop() any {
	last := n.rows[len(n.rows)-1]
	n.rows = n.rows[:len(n.rows)-1]
	return last
}
