package quorate

import (
	"errors"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Wire types, the low three bits of a field's tag.
const (
	varint         = uint64(protowire.VarintType)
	lengthPrefixed = uint64(protowire.BytesType)
)

// No field has this tag, because field numbers begin at 1.
const malformed = 0

var errMalformed = errors.New("invalid protobuf encoding")

// The first field of a message: its tag or malformed, its value without a length prefix, and its whole size. The value
// has no spare capacity, so appending to it can't overwrite the next field.
func nextField(message []byte) (tag uint64, value []byte, size int) {
	// Nearly every field of a batch has a tag of one byte and a length of one or two.
	if len(message) >= 3 && message[0]&0x87 == byte(lengthPrefixed) && message[0]>>3 != 0 {
		start, length := 2, int(message[1])
		if length >= 0x80 {
			start, length = 3, length&0x7f|int(message[2])<<7
		}
		if end := start + length; length < 1<<14 && end <= len(message) {
			return uint64(message[0]), message[start:end:end], end
		}
	}
	number, kind, size := protowire.ConsumeField(message)
	if size < 0 || !number.IsValid() {
		return malformed, nil, 0
	}
	tag, start := protowire.ConsumeVarint(message)
	value = message[start:size:size]
	if kind == protowire.BytesType {
		value, _ = protowire.ConsumeBytes(value)
	}
	return tag, value, size
}

// Decodes a Record message into an empty record, whose bytes then point into the message. Like generated code, it skips
// unknown fields.
func (r *Record) decode(message []byte) error {
	for len(message) > 0 {
		tag, value, size := nextField(message)
		switch message = message[size:]; tag {
		case malformed:
			return errMalformed
		case 1<<3 | lengthPrefixed:
			r.Value = nilIfEmpty(value)
		case 2<<3 | lengthPrefixed:
			r.Key = value
		case 3<<3 | lengthPrefixed:
			if err := r.decodeHeader(value); err != nil {
				return err
			}
		case 4<<3 | varint:
			deleted, _ := protowire.ConsumeVarint(value)
			r.Deleted = deleted != 0
		case 5<<3 | varint:
			ms, _ := protowire.ConsumeVarint(value)
			r.Timestamp = time.UnixMilli(protowire.DecodeZigZag(ms))
		case 6<<3 | varint:
			null, _ := protowire.ConsumeVarint(value)
			r.NullValue = null != 0
		}
	}
	return nil
}

func (r *Record) decodeHeader(message []byte) error {
	var h Header
	var null uint64
	for len(message) > 0 {
		tag, value, size := nextField(message)
		switch message = message[size:]; tag {
		case malformed:
			return errMalformed
		case 1<<3 | lengthPrefixed:
			if !utf8.Valid(value) {
				return errors.New("the name of a header is not UTF-8")
			}
			h.Name = string(value)
		case 2<<3 | lengthPrefixed:
			h.Value = nilIfEmpty(value)
		case 3<<3 | varint:
			null, _ = protowire.ConsumeVarint(value)
		}
	}
	r.addHeader(h, null != 0)
	return nil
}

func (r *Record) addHeader(header Header, isNull bool) {
	if isNull {
		r.NullHeaders = append(r.NullHeaders, len(r.Headers))
	}
	r.Headers = append(r.Headers, header)
}

func nilIfEmpty(value []byte) []byte {
	if len(value) == 0 {
		return nil
	}
	return value
}

// Appends the records of a RecordBatch message to records. They take their time, batch and first offset from next.
func decodeBatch(records []ReadRecord, message []byte, next ReadRecord) ([]ReadRecord, error) {
	for len(message) > 0 {
		tag, value, size := nextField(message)
		switch message = message[size:]; tag {
		case malformed:
			return nil, errMalformed
		case 1<<3 | lengthPrefixed:
			records = append(records, next)
			if err := records[len(records)-1].decode(value); err != nil {
				return nil, err
			}
			next.Offset++
		}
	}
	return records, nil
}
