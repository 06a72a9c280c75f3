package quorate

import (
	"context"
	"errors"
)

// A row's offset counts within its partition. So a condition on that offset may come from a row in another partition,
// which was deleted before the key was stored again. The rule is that of client/src/topic/versions.rs.

// Checks that only one partition can have had a row at the condition's offset. All partitions have answered the search.
func (s search) checkUnambiguous(ctx context.Context, client *Client, condition KeyCondition) *Error {
	rows := s.rows[condition.Key]
	// Otherwise the condition fails, or names no offset.
	if condition.Offset == nil || len(rows) != 1 || rows[0].Offset != *condition.Offset {
		return nil
	}
	holder := rows[0].partition
	offset := *condition.Offset
	name := s.topic.first.Name
	return forPartitions(0, s.topic.partitions, func(index int) *Error {
		if index == holder {
			return nil
		}
		hadRow, err := s.hadRow(ctx, client, index, condition.Key, offset)
		if err != nil {
			return asError(err).within("nothing was written, because partition %d of %q can't be read", index, name)
		}
		if hadRow {
			return newError(ErrInvalid, "the key's row is in partition %d of %q, but offset %d may be that of a deleted "+
				"row in partition %d, so the condition is ambiguous; nothing was written. Read the key again, and use "+
				"Table.Partition", holder, name, offset, index)
		}
		return nil
	})
}

// Reports whether the record at this offset of a partition may have set the key.
func (s search) hadRow(ctx context.Context, client *Client, index int, key string, offset uint64) (bool, error) {
	header := headerFromWire(s.answers[index].Header)
	if offset >= header.NextOffset {
		return false, nil
	}
	// Once the record is compacted, a later deletion of the key is the only trace of its row.
	wasDeleted := s.answers[index].GetNewestDeletion() > offset
	if offset < header.StartOffset {
		return wasDeleted, nil
	}
	reader, err := client.AsLogs().Read(ctx, s.topic.logName(index), ReadOptions{
		From:        FromOffset(offset),
		MaxRecords:  1,
		uncompacted: true,
		Incarnation: header.Incarnation,
		Consistency: Consistency{Level: Eventual, Bookmark: header.Bookmark()},
	})
	var record ReadRecord
	if err == nil {
		defer reader.Close()
		record, err = reader.Next(ctx)
	}
	if errors.Is(err, ErrTrimmed) {
		return wasDeleted, nil
	}
	return err == nil && !record.Deleted && string(record.Key) == key, err
}
