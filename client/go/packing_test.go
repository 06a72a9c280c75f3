package quorate

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	pb "quorate/internal/quoratev1"
)

var compressible = bytes.Repeat([]byte(`{"paid":true}`), 1000)

func TestOnlyLargeCompressibleBatchesOfLogsArePacked(t *testing.T) {
	random := make([]byte, 100_000)
	if _, err := rand.NewChaCha8([32]byte{}).Read(random); err != nil {
		t.Fatal(err)
	}
	tooLarge := bytes.Repeat(compressible, MaxBatchBytes/len(compressible)+1)
	for _, batch := range [][]byte{compressible[:probeBytes-1], tooLarge, random, slices.Concat(compressible, random)} {
		if pack(batch) != nil {
			t.Errorf("%d bytes were packed", len(batch))
		}
	}
	for _, conditions := range []*pb.AppendConditions{{Table: true}, {Keys: []*pb.KeyCondition{{}}}} {
		if packedPart(&pb.AppendPart{Conditions: conditions}, compressible) != nil {
			t.Errorf("a part with %v was packed", conditions)
		}
	}
}

func TestOnlyTheTrueSizeUnpacks(t *testing.T) {
	packed := pack(compressible)
	if plain, err := unpack(packed); err != nil || !bytes.Equal(plain, compressible) {
		t.Fatal(len(plain), err)
	}
	for _, size := range []uint32{0, packed.PlainBytes - 1, packed.PlainBytes + 1, 1 << 31} {
		packed.PlainBytes = size
		if _, err := unpack(packed); err == nil {
			t.Errorf("the size %d was accepted", size)
		}
	}
}

func TestTheGoldenFrameUnpacks(t *testing.T) {
	read := func(name string) []byte {
		content, err := os.ReadFile("../../packing/tests/golden/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	want := read("plain")
	got, err := unpack(&pb.Packed{Packing: pb.Packing_PACKING_ZSTD, Bytes: read("libzstd.zstd"), PlainBytes: uint32(len(want))})
	if err != nil || !bytes.Equal(got, want) {
		t.Fatal(len(got), err)
	}
}

func TestCallsArePackedUnlessThatIsDisabled(t *testing.T) {
	for _, disabled := range []bool{false, true} {
		request := &pb.AppendRequest{Receipt: true, Part: &pb.AppendPart{Log: "a", Batch: compressible}}
		var sent *pb.AppendRequest
		node := func(_ context.Context, _ string, request, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
			sent = request.(*pb.AppendRequest)
			return nil
		}
		if err := (packer{disabled: disabled}).intercept(t.Context(), "", request, nil, nil, node); err != nil {
			t.Fatal(err)
		}
		isPlain := sent.Part.Packed == nil
		if !sent.Receipt || sent.Part.Log != "a" || isPlain != disabled || isPlain != (sent.Part.Batch != nil) {
			t.Errorf("disabled: %v, the node got %v", disabled, sent)
		}
	}
}

func TestAStreamPacksUnlessThatIsDisabled(t *testing.T) {
	message := &appendMessage{&pb.AppendStreamRequest{Tag: 7}, &pb.AppendRequest{}, &pb.AppendPart{}, mem.SliceBuffer(compressible)}
	if (packer{disabled: true}).forStream(message) != message {
		t.Fatal("it was packed although that is disabled")
	}
	sent := packer{}.forStream(message).(*pb.AppendStreamRequest)
	if plain, err := unpack(sent.Append.Part.Packed); err != nil || sent.Tag != 7 || !bytes.Equal(plain, compressible) {
		t.Fatal(sent.Tag, len(plain), err)
	}
}

func TestAReaderThatCannotUnpackABatchRetriesWithoutPackings(t *testing.T) {
	var progress progress
	if len(progress.packings()) == 0 {
		t.Fatal("it asks for no packing")
	}
	packed := pack(compressible)
	packed.Bytes = packed.Bytes[1:]
	progress.push(&pb.ReadResponse{Batches: []*pb.StoredBatch{{Count: 1, Packed: packed}}})
	if _, err := progress.pop(); err == nil || !err.Retryable || progress.packings() != nil {
		t.Fatal(err, progress.packings())
	}
}
