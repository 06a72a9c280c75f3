package quorate

import (
	"bytes"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "quorate/internal/quoratev1"
)

// The gRPC codec of the streams that carry batches. It sends a batch without copying it, and copies a received one
// once. Generated code still handles every other field and message.
type batchCodec struct{ encoding.CodecV2 }

var withBatchCodec = grpc.ForceCodecV2(batchCodec{encoding.GetCodecV2(grpcproto.Name)})

// An AppendStreamRequest in pieces. None of the messages contains the next one.
type appendMessage struct {
	stream *pb.AppendStreamRequest
	append *pb.AppendRequest
	part   *pb.AppendPart
	// The message owns one reference, which gRPC frees when it has written the bytes.
	batch mem.Buffer
}

// Name is empty so that the content type stays application/grpc.
func (batchCodec) Name() string { return "" }

func (c batchCodec) Marshal(message any) (mem.BufferSlice, error) {
	m, ok := message.(*appendMessage)
	if !ok {
		return c.CodecV2.Marshal(message)
	}
	// From the inside out. Each piece is the last field of the message around it, so the batch ends the whole.
	var head []byte
	for _, around := range []struct {
		message proto.Message
		field   protowire.Number
	}{{m.part, 2}, {m.append, 1}, {m.stream, 2}} {
		outer, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, 128), around.message)
		if err != nil {
			return nil, err
		}
		outer = protowire.AppendTag(outer, around.field, protowire.BytesType)
		outer = protowire.AppendVarint(outer, uint64(len(head)+m.batch.Len()))
		head = append(outer, head...)
	}
	return mem.BufferSlice{mem.SliceBuffer(head), m.batch}, nil
}

func (c batchCodec) Unmarshal(data mem.BufferSlice, message any) error {
	response, ok := message.(*pb.ReadResponse)
	if !ok {
		return c.CodecV2.Unmarshal(data, message)
	}
	frames := make([][]byte, len(data))
	for at, frame := range data {
		frames[at] = frame.ReadOnlyData()
	}
	// Callers keep records for as long as they like, so this buffer is never reused. Join does not clear it first.
	if err := unmarshalRead(bytes.Join(frames, nil), response); err != nil {
		return fmt.Errorf("a read response is malformed: %w", err)
	}
	return nil
}

// Like proto.Unmarshal, but the batches point into wire.
func unmarshalRead(wire []byte, response *pb.ReadResponse) error {
	// The response without the bytes of its batches, and the same of one StoredBatch.
	var outline, stored []byte
	var batches [][]byte
	for len(wire) > 0 {
		tag, fields, size := nextField(wire)
		if tag == malformed {
			return errMalformed
		}
		if tag != 2<<3|lengthPrefixed {
			outline, wire = append(outline, wire[:size]...), wire[size:]
			continue
		}
		wire, stored = wire[size:], stored[:0]
		var batch []byte
		for len(fields) > 0 {
			tag, value, size := nextField(fields)
			switch tag {
			case malformed:
				return errMalformed
			case 6<<3 | lengthPrefixed:
				batch = value
			default:
				stored = append(stored, fields[:size]...)
			}
			fields = fields[size:]
		}
		outline = protowire.AppendBytes(protowire.AppendVarint(outline, tag), stored)
		batches = append(batches, batch)
	}
	if err := proto.Unmarshal(outline, response); err != nil {
		return err
	}
	for at, batch := range batches {
		response.Batches[at].Batch = batch
	}
	return nil
}
