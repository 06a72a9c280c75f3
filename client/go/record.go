package quorate

import (
	"bytes"
	"encoding/json"
	"hash/crc32"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Limits of records and batches. Nodes have the same (docs/reference/limits.md).
const (
	// MaxRecordBytes is the largest size of a record: value, key and headers together. Each header after the first
	// 64 counts 8 bytes more than its name and value.
	MaxRecordBytes = 10 << 20
	// MaxBatchBytes is the largest size of a serialized batch of several records. A larger record has a batch to itself.
	MaxBatchBytes = 4 << 20
	// MaxBatchRecords is the largest number of records in one batch.
	MaxBatchRecords = 65_536
	// MaxKeyBytes is the longest key of a record.
	MaxKeyBytes = 64 << 10
	// MaxRecordHeaders is the largest number of headers of one record.
	MaxRecordHeaders = freeHeaders + (1<<20)/headerOverheadBytes
)

// Each header after the first freeHeaders adds headerOverheadBytes to a record's size.
const (
	freeHeaders         = 64
	headerOverheadBytes = 8
)

// Record is what logs consist of.
type Record struct {
	// Value is the content. It may be empty.
	Value []byte
	// Key says what the record is about, for example the id of an order. nil: the record has none.
	Key []byte
	// Headers are for routing or tracing. They keep their order.
	Headers []Header
	// Deleted marks the key as deleted, for readers that keep only the newest record of each key. Such a record
	// has a key and no value. The log itself keeps all records of a key.
	Deleted bool
	// NullValue: the value is null rather than empty, as Kafka's clients see it. It applies only to a record without a
	// key and a value. A key with a null value is Deleted.
	NullValue bool
	// NullHeaders are the indexes of the empty Headers whose value is null.
	NullHeaders []int
	// Timestamp is the writer's time for the record, as Kafka's clients set it, in whole milliseconds. Zero: none.
	Timestamp time.Time
	// TTL is the time after which the record's row expires, or [NeverExpire]. nil: the table's default. Only tables
	// accept it. A [Row] has it, but a [ReadRecord] doesn't, so that it can be appended to any log.
	TTL *time.Duration
}

// Header is a name and a value in addition to a record's content.
type Header struct {
	Name  string
	Value []byte
}

// Text returns a record with this value, and without a key.
func Text(value string) Record { return Record{Value: []byte(value)} }

// JSON returns a record with this key, and with the value encoded as compact JSON. An empty key means none. It fails
// with [ErrInvalid] if package encoding/json can't encode the value.
func JSON(key string, value any) (Record, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	// Like the other clients, which store <, > and & unchanged.
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return Record{}, newError(ErrInvalid, "the value can't be encoded as JSON: %v", err)
	}
	record := Record{Value: bytes.TrimSuffix(text.Bytes(), []byte("\n"))}
	if key != "" {
		record.Key = []byte(key)
	}
	return record, nil
}

// TextHeaders returns the entries of a map as headers, sorted by name, so that equal maps give equal records.
func TextHeaders(values map[string]string) []Header {
	var headers []Header
	for _, name := range slices.Sorted(maps.Keys(values)) {
		headers = append(headers, Header{name, []byte(values[name])})
	}
	return headers
}

// ReadRecord is a record that was read, and its offset in the log.
//
// Its bytes stay valid for as long as you keep them. They share a buffer of up to a few MiB with the records that
// arrived in the same message, so use [bytes.Clone] if you keep only a few of many records for a long time.
type ReadRecord struct {
	Record
	// Offset is the record's number in the log.
	Offset uint64
	// Time is the leader's time when the record was appended.
	Time time.Time
	// Batch describes the append that the record was part of.
	Batch *BatchInfo
}

// BatchInfo describes an append as its readers see it.
type BatchInfo struct {
	// FirstOffset is the offset of the batch's first record, which may be before the requested ones.
	FirstOffset uint64
	// Records is the number of records in the whole batch.
	Records int
	// WriterEpoch is the writer epoch of the append. 0 if it had none.
	WriterEpoch uint64
	// Producer and Sequence identify the batch. Producer is zero if the append had none.
	Producer ProducerID
	Sequence uint64
}

func within(what string, actual int, limit string, most int) *Error {
	if actual <= most {
		return nil
	}
	return overLimit(limit, most, "%s %d is over the limit %s = %d", what, actual, limit, most)
}

func withinBytes(what string, size int, limit string, most int) *Error {
	if size <= most {
		return nil
	}
	return overLimit(limit, most, "%s of %d bytes is over the limit %s = %d", what, size, limit, most)
}

func (r *Record) check() *Error {
	for _, header := range r.Headers {
		if !utf8.ValidString(header.Name) {
			// A node could not read the batch, nor those of others that travel with it.
			return newError(ErrInvalid, "the name of a header, %q, is not UTF-8", header.Name)
		}
	}
	if r.Deleted && (len(r.Value) > 0 || r.Key == nil) {
		return newError(ErrInvalid, "a record that deletes its key has a key and no value")
	}
	if r.TTL != nil && (*r.TTL <= 0 || r.Deleted) {
		return newError(ErrInvalid, "a time to live must be positive, and a deletion can't have one")
	}
	if err := withinBytes("a record key", len(r.Key), "MAX_KEY_BYTES", MaxKeyBytes); err != nil {
		return err
	}
	if err := within("a header count of", len(r.Headers), "MAX_RECORD_HEADERS", MaxRecordHeaders); err != nil {
		return err
	}
	return withinBytes("a record", r.countedBytes(), "MAX_RECORD_BYTES", MaxRecordBytes)
}

// The size that MaxRecordBytes limits.
func (r *Record) countedBytes() int {
	overhead := max(len(r.Headers)-freeHeaders, 0) * headerOverheadBytes
	return len(r.Value) + len(r.Key) + r.headerBytes() + overhead
}

func (r *Record) headerBytes() int {
	size := 0
	for _, header := range r.Headers {
		size += len(header.Name) + len(header.Value)
	}
	return size
}

// Encoded records. A batch is a serialized RecordBatch, which is a sequence of length-prefixed records. Two
// batches joined together are therefore a batch again. A producer uses that to combine waiting appends.
type batch struct {
	bytes   []byte
	records int
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(bytes []byte) uint32 { return crc32.Checksum(bytes, castagnoli) }

func encode(records []Record) (batch, *Error) {
	size, err := encodedSize(records)
	if err != nil {
		return batch{}, err
	}
	return batch{appendRecords(make([]byte, 0, size), records), len(records)}, nil
}

// The size of the records as a batch. Fails if a node would refuse them.
func encodedSize(records []Record) (int, *Error) {
	if len(records) == 0 {
		return 0, newError(ErrInvalid, "an append needs at least one record")
	}
	if err := within("the records of a batch", len(records), "MAX_BATCH_RECORDS", MaxBatchRecords); err != nil {
		return 0, err
	}
	total := 0
	for at := range records {
		if err := records[at].check(); err != nil {
			return 0, err
		}
		total += protowire.SizeTag(1) + protowire.SizeBytes(records[at].size())
	}
	if len(records) == 1 {
		return total, nil
	}
	err := withinBytes("a batch", total, "MAX_BATCH_BYTES", MaxBatchBytes)
	if err != nil {
		err.Message += "; only a single record may be larger"
	}
	return total, err
}

// Encodes records. Written by hand, because a log recognises a repeated batch by its bytes, and the general
// encoder does not promise the same ones in every release.
func appendRecords(out []byte, records []Record) []byte {
	for at := range records {
		out = protowire.AppendTag(out, 1, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(records[at].size()))
		out = records[at].appendTo(out)
	}
	return out
}

func (r *Record) isNull() bool { return r.NullValue && r.Key == nil && len(r.Value) == 0 }

// The indexes of the headers whose value is null. A record can have too many to search a list for each.
func (r *Record) nullHeaderSet() map[int]bool {
	if len(r.NullHeaders) == 0 {
		return nil
	}
	nulls := make(map[int]bool, len(r.NullHeaders))
	for _, at := range r.NullHeaders {
		nulls[at] = at >= 0 && at < len(r.Headers) && len(r.Headers[at].Value) == 0
	}
	return nulls
}

func (h *Header) size(isNull bool) int {
	size := 0
	if isNull {
		size += protowire.SizeTag(3) + protowire.SizeVarint(1)
	}
	if h.Name != "" {
		size += protowire.SizeTag(1) + protowire.SizeBytes(len(h.Name))
	}
	if len(h.Value) > 0 {
		size += protowire.SizeTag(2) + protowire.SizeBytes(len(h.Value))
	}
	return size
}

func (r *Record) size() int {
	size := 0
	if len(r.Value) > 0 {
		size += protowire.SizeTag(1) + protowire.SizeBytes(len(r.Value))
	}
	if r.Key != nil {
		size += protowire.SizeTag(2) + protowire.SizeBytes(len(r.Key))
	}
	nulls := r.nullHeaderSet()
	for at := range r.Headers {
		size += protowire.SizeTag(3) + protowire.SizeBytes(r.Headers[at].size(nulls[at]))
	}
	if r.Deleted {
		size += protowire.SizeTag(4) + protowire.SizeVarint(1)
	}
	if !r.Timestamp.IsZero() {
		size += protowire.SizeTag(5) + protowire.SizeVarint(protowire.EncodeZigZag(r.Timestamp.UnixMilli()))
	}
	if r.isNull() {
		size += protowire.SizeTag(6) + protowire.SizeVarint(1)
	}
	if r.TTL != nil {
		size += protowire.SizeTag(7) + protowire.SizeVarint(ttlToWire(*r.TTL))
	}
	return size
}

func (r *Record) appendTo(out []byte) []byte {
	if len(r.Value) > 0 {
		out = protowire.AppendTag(out, 1, protowire.BytesType)
		out = protowire.AppendBytes(out, r.Value)
	}
	if r.Key != nil {
		out = protowire.AppendTag(out, 2, protowire.BytesType)
		out = protowire.AppendBytes(out, r.Key)
	}
	nulls := r.nullHeaderSet()
	for at := range r.Headers {
		header := &r.Headers[at]
		out = protowire.AppendTag(out, 3, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(header.size(nulls[at])))
		if header.Name != "" {
			out = protowire.AppendTag(out, 1, protowire.BytesType)
			out = protowire.AppendString(out, header.Name)
		}
		if len(header.Value) > 0 {
			out = protowire.AppendTag(out, 2, protowire.BytesType)
			out = protowire.AppendBytes(out, header.Value)
		}
		if nulls[at] {
			out = appendNumber(out, 3, 1)
		}
	}
	if r.Deleted {
		out = appendNumber(out, 4, 1)
	}
	if !r.Timestamp.IsZero() {
		out = appendNumber(out, 5, protowire.EncodeZigZag(r.Timestamp.UnixMilli()))
	}
	if r.isNull() {
		out = appendNumber(out, 6, 1)
	}
	if r.TTL != nil {
		out = appendNumber(out, 7, ttlToWire(*r.TTL))
	}
	return out
}

func appendNumber(out []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(out, field, protowire.VarintType), value)
}
