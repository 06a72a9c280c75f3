package quorate

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "quorate/internal/quoratev1"
)

// The thresholds are explained in packing/src/packed.rs.
const (
	// Smaller batches stay plain. Of larger ones, this much is examined first.
	probeBytes     = 4 << 10
	minRepetitions = probeBytes / 8
	// A probe counts as random if 256 samples have more distinct values.
	maxDistinctBytes = 140
	sampleStride     = 15
	// Bounds the memory of the encoder and of the decoder.
	concurrentCodecs = 4
)

// The packings that readers ask for.
var acceptedPackings = []pb.Packing{pb.Packing_PACKING_ZSTD}

// Nodes require a window that covers the batch, which a single segment has.
var zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithSingleSegment(true),
		zstd.WithWindowSize(512<<10), zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(concurrentCodecs))
	if err != nil {
		panic(fmt.Sprintf("the constant options of zstd are invalid: %v", err))
	}
	return encoder
})

var zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
	decoder, err := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderConcurrency(concurrentCodecs))
	if err != nil {
		panic(fmt.Sprintf("the constant options of zstd are invalid: %v", err))
	}
	return decoder
})

// Compresses a batch. Returns nil unless that at least halves it. No reader unpacks more than MaxBatchBytes.
func pack(plain []byte) *pb.Packed {
	if len(plain) < probeBytes || len(plain) > MaxBatchBytes || looksRandom(plain) || !isRepetitive(plain[:probeBytes]) {
		return nil
	}
	frame := zstdEncoder().EncodeAll(plain, make([]byte, 0, len(plain)/4))
	if len(frame) > len(plain)/2 {
		return nil
	}
	return &pb.Packed{Packing: pb.Packing_PACKING_ZSTD, Bytes: frame, Crc32C: checksum(frame), PlainBytes: uint32(len(plain))}
}

// Counts the strings of six bytes that have occurred before, by their hashes.
func isRepetitive(probe []byte) bool {
	const slotBits, goldenRatio = 12, 0x9e3779b97f4a7c15
	var seen [1 << slotBits]uint16
	var latest uint64
	repetitions := 0
	for _, next := range probe {
		latest = latest<<8 | uint64(next)
		hash := (latest << 16) * goldenRatio
		slot, fingerprint := &seen[hash>>(64-slotBits)], uint16(hash>>32)
		if *slot == fingerprint {
			if repetitions++; repetitions == minRepetitions {
				return true
			}
		}
		*slot = fingerprint
	}
	return false
}

func looksRandom(probe []byte) bool {
	var seen [256]bool
	distinct := 0
	for n := range 256 {
		if sample := probe[n*sampleStride]; !seen[sample] {
			seen[sample] = true
			distinct++
		}
	}
	return distinct > maxDistinctBytes
}

// Returns the plain batch, whose checksum the caller verifies.
func unpack(packed *pb.Packed) ([]byte, error) {
	if packed.Packing != pb.Packing_PACKING_ZSTD {
		return nil, fmt.Errorf("the client did not ask for %v", packed.Packing)
	}
	if packed.PlainBytes > MaxBatchBytes {
		return nil, fmt.Errorf("it claims %d bytes, more than a batch may have", packed.PlainBytes)
	}
	// The decoder is faster if it may write a few bytes past the end.
	plain, err := zstdDecoder().DecodeAll(packed.Bytes, make([]byte, 0, packed.PlainBytes+16))
	if err != nil {
		return nil, err
	}
	if len(plain) != int(packed.PlainBytes) {
		return nil, errors.New("it does not have the size that it claims")
	}
	return plain, nil
}

// Copies a message without the bytes and the messages that it refers to.
func shallowCopy[M proto.Message](message M) M {
	copied := message.ProtoReflect().New()
	message.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		copied.Set(field, value)
		return true
	})
	return copied.Interface().(M)
}

// Returns a part that has this batch packed, or nil if it should stay plain.
func packedPart(part *pb.AppendPart, batch []byte) *pb.AppendPart {
	// Tables are stored plain.
	if part.GetConditions().GetTable() || len(part.GetConditions().GetKeys()) > 0 {
		return nil
	}
	packed := pack(batch)
	if packed == nil {
		return nil
	}
	part = shallowCopy(part)
	part.Batch, part.Packed = nil, packed
	return part
}

// Returns a copy of a request with packed batches, or nil if it has nothing to pack.
func packedRequest(request any) any {
	switch request := request.(type) {
	case *pb.AppendRequest:
		if part := packedPart(request.Part, request.Part.GetBatch()); part != nil {
			request = shallowCopy(request)
			request.Part = part
			return request
		}
	case *pb.AppendMultiRequest:
		parts := make([]*pb.AppendPart, len(request.Parts))
		changed := false
		for at, plain := range request.Parts {
			parts[at] = plain
			if part := packedPart(plain, plain.Batch); part != nil {
				parts[at], changed = part, true
			}
		}
		if changed {
			request = shallowCopy(request)
			request.Parts = parts
			return request
		}
	}
	return nil
}

// Packs appends on their way to a node. The layers above keep the plain batch.
type packer struct {
	disabled bool
}

func (p packer) intercept(
	ctx context.Context, method string, request, answer any, channel *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if !p.disabled {
		if packed := packedRequest(request); packed != nil {
			request = packed
		}
	}
	return invoke(ctx, method, request, answer, channel, options...)
}

// Takes over a message for a stream, and returns the one to send.
func (p packer) forStream(message *appendMessage) any {
	if p.disabled {
		return message
	}
	part := packedPart(message.part, message.batch.ReadOnlyData())
	if part == nil {
		return message
	}
	message.batch.Free()
	request := shallowCopy(message.stream)
	request.Append = shallowCopy(message.append)
	request.Append.Part = part
	return request
}
