package quorate

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "quorate/internal/quoratev1"
)

// The sizes at which a length prefix gets longer.
var edgeSizes = []int{0, 1, 127, 128, 1<<14 - 1, 1 << 14}

// Adds the message, and variants of it with unusual or damaged fields.
func seed(f *testing.F, message []byte) {
	f.Add(message)
	for _, field := range []string{
		"\x78\x01", "\x7d1234", "\x7b\x08\x01\x7c", // unknown fields: a number, a fixed32, a group
		"\x08\x01", "\x10\x01", // known fields of the wrong type
		"\x0a\x80\x00", "\x8a\x00\x00", // a length and a tag that are longer than necessary
		"\x0a\x07\x0a\x01a\x0a\x00\x20\x02", "\x12\x06\x32\x01a\x32\x01b", // fields that occur twice
		"\x0a\x05\x1a\x03\x0a\x01\xff",                  // a header name that is not UTF-8
		"\x02\x01a", "\x80\x80\x80\x80\x10\x00", "\x7c", // field numbers out of range; the end of no group
	} {
		f.Add(slices.Concat(message, []byte(field)))
	}
	dice := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		damaged := bytes.Clone(message)
		damaged[dice.IntN(min(len(damaged), 64))] = byte(dice.Uint32())
		f.Add(damaged)
		f.Add(message[:dice.IntN(len(message))])
	}
}

func FuzzBatchesAreDecodedAsByGeneratedCode(f *testing.F) {
	for _, size := range edgeSizes {
		seed(f, appendRecords(nil, []Record{
			{}, {Key: []byte{}, Deleted: true}, {Key: []byte("k"), Headers: []Header{{"trace", []byte("1")}, {}}},
			{Value: make([]byte, size)},
		}))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var wire pb.RecordBatch
		expectedErr := proto.Unmarshal(message, &wire)
		found, err := decodeBatch(nil, message, ReadRecord{Offset: 7})
		if (err == nil) != (expectedErr == nil) {
			t.Fatalf("%v instead of %v", err, expectedErr)
		}
		var expected []ReadRecord
		for at, one := range wire.Records {
			record := Record{Value: one.Value, Key: one.Key, Deleted: one.Deleted, NullValue: one.NullValue}
			if one.TimestampMs != nil {
				record.Timestamp = time.UnixMilli(*one.TimestampMs)
			}
			for _, header := range one.Headers {
				record.addHeader(Header{header.Key, header.Value}, header.NullValue)
			}
			expected = append(expected, ReadRecord{Record: record, Offset: 7 + uint64(at)})
		}
		if err == nil && !reflect.DeepEqual(found, expected) {
			t.Fatalf("%+v instead of %+v", found, expected)
		}
	})
}

func FuzzReadResponsesAreDecodedAsByGeneratedCode(f *testing.F) {
	for _, size := range edgeSizes {
		message, err := proto.Marshal(&pb.ReadResponse{
			Header: &pb.ReadHeader{Term: 3}, AppliedIndex: 9,
			Batches: []*pb.StoredBatch{
				stored(0, 2), {}, {Batch: make([]byte, size), Producer: &pb.Producer{Id: []byte("id"), Sequence: 1}},
			},
		})
		if err != nil {
			f.Fatal(err)
		}
		seed(f, message)
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var found, expected pb.ReadResponse
		expectedErr := proto.Unmarshal(message, &expected)
		received := bytes.Clone(message)
		half := len(message) / 2
		frames := mem.BufferSlice{mem.SliceBuffer(received[:half]), mem.SliceBuffer(received[half:])}
		err := batchCodec{}.Unmarshal(frames, &found)
		// gRPC reuses its buffers.
		clear(received)
		if (err == nil) != (expectedErr == nil) || err == nil && !proto.Equal(&found, &expected) {
			t.Fatalf("%v, %v instead of %v, %v", &found, err, &expected, expectedErr)
		}
	})
}

func TestAppendMessagesAreAppendStreamRequests(t *testing.T) {
	for _, size := range edgeSizes {
		batch := bytes.Repeat([]byte{7}, size)
		conditions := AppendOptions{WriterEpoch: 2}.toWire()
		message := &appendMessage{
			stream: &pb.AppendStreamRequest{Tag: uint64(size)},
			append: &pb.AppendRequest{Ack: AckAll.toWire(), Receipt: true, TimeoutMs: 5},
			part:   &pb.AppendPart{Log: "l", BatchCrc32C: new(checksum(batch)), Conditions: conditions},
			batch:  mem.SliceBuffer(batch),
		}
		pieces, err := batchCodec{}.Marshal(message)
		if err != nil {
			t.Fatal(err)
		}
		expected := message.stream
		expected.Append, message.append.Part, message.part.Batch = message.append, message.part, batch
		var found pb.AppendStreamRequest
		if err := proto.Unmarshal(pieces.Materialize(), &found); err != nil || !proto.Equal(&found, expected) {
			t.Errorf("%d bytes: %v, %v", size, &found, err)
		}
	}
}

func TestAppendingToAReadValueLeavesOthersUnchanged(t *testing.T) {
	for _, size := range edgeSizes {
		message := appendRecords(nil, []Record{{Value: make([]byte, size), Key: []byte("k")}, Text("next")})
		original := bytes.Clone(message)
		records, err := decodeBatch(nil, message, ReadRecord{})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = append(records[0].Value, "xx"...), append(records[0].Key, "xx"...)
		if !bytes.Equal(message, original) {
			t.Errorf("a value of %d bytes has spare capacity", size)
		}
	}
}
