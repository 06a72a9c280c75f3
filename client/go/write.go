package quorate

import (
	"cmp"
	"context"
	"math"
	"slices"
)

// KeyCondition says what the row of a key must be at the moment a write takes effect. Otherwise nothing is written,
// and the call fails with [ErrKeyMismatch]. The write need not change this key.
type KeyCondition struct {
	Key string
	// Offset is the row's. nil: the key must have no row.
	Offset *uint64
	// The partition that must have the row. nil: any.
	partition *int
}

// IfOffset requires that the key's row has this offset: [Row.Offset], or [Appended.FirstOffset] of a put. A row of a
// later table with the same name can have it too, which [Table.PutIfVersion] rules out.
func IfOffset(key string, offset uint64) KeyCondition { return KeyCondition{Key: key, Offset: &offset} }

// IfAbsent requires that the key has no row.
func IfAbsent(key string) KeyCondition { return KeyCondition{Key: key} }

// IfPresent requires that the key has a row, whichever it is.
func IfPresent(key string) KeyCondition { return IfOffset(key, math.MaxUint64) }

// Put returns a record that sets the row of a key.
func Put(key string, value []byte) Record { return Record{Key: []byte(key), Value: value} }

// Delete returns a record that removes the row of a key.
func Delete(key string) Record { return Record{Key: []byte(key), Deleted: true} }

// Put sets the row of a key if the conditions hold, like [Table.Write]. The row's offset is [Appended.FirstOffset].
func (t *Table) Put(ctx context.Context, key string, value []byte, conditions ...KeyCondition) (Appended, error) {
	return t.Write(ctx, []Record{Put(key, value)}, AppendOptions{}, conditions...)
}

// Delete removes the row of a key if the conditions hold, like [Table.Write]. A key without a row is no error.
func (t *Table) Delete(ctx context.Context, key string, conditions ...KeyCondition) (Appended, error) {
	return t.Write(ctx, []Record{Delete(key)}, AppendOptions{}, conditions...)
}

// Write changes several rows in one atomic step if the conditions hold. Every record needs a key; see [Put] and
// [Delete].
//
// It takes effect exactly once: if an answer is lost, the client's retry reports the original success, and not a
// mismatch with its own row. It fails with [ErrKeyMismatch] if a condition does not hold, and with [ErrTableFull] if
// the table would grow past its limits.
//
// No write is atomic across the partitions of a topic. So it fails with [ErrInvalid] if its keys are in different ones,
// or if it has a condition on a key that is in several. A writer epoch, an expected offset or a producer needs
// [Table.Partition].
func (t *Table) Write(
	ctx context.Context, records []Record, options AppendOptions, conditions ...KeyCondition,
) (Appended, error) {
	options.Incarnation = cmp.Or(options.Incarnation, t.incarnation)
	part := AppendPart{Log: t.name, Records: records, Options: options, If: conditions}
	appended, err := t.client.writeTables(ctx, t.session, []AppendPart{part})
	if err != nil {
		return Appended{}, err
	}
	return appended[0], nil
}

// WriteTables is like [Table.Write] for several tables of one group: it changes all of them, or none. Unlike
// [Client.AppendMulti], it chooses an id for each part that has no producer.
func (c *Client) WriteTables(ctx context.Context, parts ...AppendPart) ([]Appended, error) {
	return c.writeTables(ctx, nil, parts)
}

// WriteTables changes tables like [Client.WriteTables]. Later reads of the session include the changes.
func (s *Session) WriteTables(ctx context.Context, parts ...AppendPart) ([]Appended, error) {
	return s.client.writeTables(ctx, s, parts)
}

func (c *Client) writeTables(ctx context.Context, session *Session, parts []AppendPart) ([]Appended, error) {
	ctx, cancel := c.limited(ctx)
	defer cancel()
	whole := slices.Clone(parts)
	for at := range whole {
		whole[at].solePartition = !c.asLogs
	}
	appended, err := c.writeLogs(ctx, session, whole)
	// The refused incarnation may be that of another partition.
	if err != nil && (err.Partitioned || err.Kind == ErrLogRecreated && !c.asLogs) && err.Effect == EffectNone {
		appended, err = c.writePartitions(ctx, session, parts)
	}
	if err != nil {
		return nil, err
	}
	return appended, nil
}

// Writes to exactly the logs of these parts, and chooses their producers in place.
func (c *Client) writeLogs(ctx context.Context, session *Session, parts []AppendPart) ([]Appended, *Error) {
	for at := range parts {
		part := &parts[at]
		part.table = true
		if part.Options.Producer == (ProducerID{}) && !part.onlyChecks() {
			if part.Options.Sequence != 0 {
				return nil, newError(ErrInvalid, "a sequence needs a producer id")
			}
			part.Options.Producer = NewProducerID()
			part.ownProducer = true
		}
	}
	all, err := c.appendStep(ctx, nil, parts, nil)
	for at, appended := range all {
		if session != nil && !parts[at].onlyChecks() {
			session.Observe(parts[at].Log, appended)
		}
	}
	return all, err
}
