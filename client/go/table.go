package quorate

import (
	"context"
	"time"

	pb "quorate/internal/quoratev1"
)

// Table is a log that also keeps the latest record of each key, as a [Row]. Rows stay until they are deleted or expire,
// even if their records are trimmed. A key is any string of at most 4 KiB; it need not be UTF-8.
//
// If the name is that of a topic with several partitions, gets and writes search all of them, which needs the
// permission read. The newest row of a key wins, and a write changes every partition that has the key. A new key goes
// to the partition of [PartitionFor]. Scans, followers and caches are refused; see [Client.ScanTopic].
//
// Calls fail with [ErrInvalid] if the log is not a table. All methods may be called from several goroutines.
type Table struct {
	client *Client
	// nil outside of one.
	session     *Session
	name        string
	incarnation uint64
}

// Table returns a handle of a table, without calling a node. [Client.CreateTable] creates one.
func (c *Client) Table(name string) *Table { return &Table{client: c, name: name} }

// Table is like [Client.Table]. Its reads include everything that the session has seen, its writes among them.
func (s *Session) Table(name string) *Table { return &Table{client: s.client, session: s, name: name} }

// WithIncarnation returns the same table, whose calls fail with [ErrLogRecreated] unless it has this incarnation.
func (t *Table) WithIncarnation(incarnation uint64) *Table {
	return &Table{t.client, t.session, t.name, incarnation}
}

// Partition returns one partition of the topic that has the table's name. Its calls use no other partition.
func (t *Table) Partition(index int) *Table {
	return &Table{t.client.AsLogs(), t.session, partitionName(t.name, index), t.incarnation}
}

// Row is the latest record of a key. Only a scan by offset returns deleted ones.
type Row struct {
	Record
	// Offset is the record's number in its partition.
	Offset uint64
	// Time is the leader's time when the record was appended.
	Time time.Time
}

func rowFromWire(row *pb.Row) Row {
	wire := row.GetRecord()
	record := Record{Value: nilIfEmpty(wire.GetValue()), Key: wire.GetKey(), Deleted: wire.GetDeleted()}
	for _, header := range wire.GetHeaders() {
		record.addHeader(Header{header.Key, nilIfEmpty(header.Value)}, header.NullValue)
	}
	if wire != nil && wire.TimestampMs != nil {
		record.Timestamp = time.UnixMilli(*wire.TimestampMs)
	}
	if wire != nil && wire.TtlMs != nil {
		record.TTL = new(ttlFromWire(*wire.TtlMs))
	}
	return Row{record, row.Offset, unixTime(row.TimestampMs)}
}

// Found is the answer about one key.
type Found struct {
	// Row is nil if the key has none.
	Row    *Row
	Header ReadHeader
	// Local: a [Cache] answered from its memory.
	Local bool
	// Version is the row's, for [Table.PutIfVersion]. Unlike its offset, it matches no row of another partition, or of a
	// later table with the same name. It is empty if there is no row.
	Version string
}

// FoundMany is the answer about several keys, all from one state of their log. The header of a topic's answer is that
// of the first row's partition.
type FoundMany struct {
	// Rows are in the order of the request. Keys without a row are left out.
	Rows   []Row
	Header ReadHeader
	// Local: a [Cache] answered from its memory.
	Local bool
	// That of the first row.
	partition int
}

func only(many FoundMany, err error) (Found, error) {
	found := Found{Header: many.Header, Local: many.Local}
	if len(many.Rows) > 0 {
		found.Row = &many.Rows[0]
		found.Version = versionParts{many.Header.Incarnation, found.Row.Offset, many.partition}.String()
	}
	return found, err
}

// Get returns the row of a key. A key without a row is no error.
func (t *Table) Get(ctx context.Context, key string, consistency Consistency) (Found, error) {
	return only(t.GetMany(ctx, []string{key}, consistency))
}

// GetMany returns the rows of up to 1,000 keys. It fails with [ErrInvalid] if several are larger than 4 MiB together.
//
// If a partition of a topic can't be read, the call fails unless the others have all the keys.
func (t *Table) GetMany(ctx context.Context, keys []string, consistency Consistency) (FoundMany, error) {
	ctx, cancel := t.client.limited(ctx)
	defer cancel()
	answer, partition, err := t.getOrSearch(ctx, keys, consistency)
	if err != nil {
		return FoundMany{}, err
	}
	found := FoundMany{Header: headerFromWire(answer.Header), partition: partition}
	for _, row := range answer.Rows {
		found.Rows = append(found.Rows, rowFromWire(row))
	}
	return found, nil
}

// Gets keys from this one log.
func (t *Table) getKeys(ctx context.Context, keys []string, consistency Consistency) (*pb.GetKeysResponse, *Error) {
	return withinSession(ctx, t.session, t.name, t.withDefaults(consistency),
		func(required Consistency) (*pb.GetKeysResponse, *pb.ReadHeader, *Error) {
			answer, err := t.sendGet(ctx, keys, required)
			return answer, answer.GetHeader(), err
		})
}

func (t *Table) sendGet(ctx context.Context, keys []string, required Consistency) (*pb.GetKeysResponse, *Error) {
	request := &pb.GetKeysRequest{Log: t.name, Consistency: required.toWire(), Incarnation: optional(t.incarnation)}
	for _, key := range keys {
		request.Keys = append(request.Keys, []byte(key))
	}
	answer, at, err := perform(ctx, t.client, readCall(t.name, required), unary(t.client, false,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.GetKeysResponse, error) {
			return stub.GetKeys(ctx, request)
		}))
	if err != nil {
		return nil, err
	}
	if answer.Header == nil {
		return nil, incomplete("header", at).withEffect(EffectNone)
	}
	t.client.learn(t.name, at, required, answer.Header)
	return answer, nil
}

func (t *Table) withDefaults(consistency Consistency) Consistency {
	if t.session != nil {
		return consistency.inSession()
	}
	return consistency
}
