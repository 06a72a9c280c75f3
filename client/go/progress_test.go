package quorate

import (
	"slices"
	"strconv"
	"testing"

	pb "quorate/internal/quoratev1"
)

func stored(from, to uint64) *pb.StoredBatch {
	records := []Record{}
	for offset := from; offset < to; offset++ {
		records = append(records, Text(strconv.FormatUint(offset, 10)))
	}
	batch, _ := encode(records)
	return &pb.StoredBatch{
		FirstOffset: from, Count: uint32(to - from), Batch: batch.bytes, BatchCrc32C: checksum(batch.bytes),
	}
}

// Pops everything. Each record has its offset as its value.
func drain(t *testing.T, progress *progress) ([]uint64, *Error) {
	t.Helper()
	offsets := []uint64{}
	for {
		batch, err := progress.pop()
		if err != nil || len(batch.records) == 0 {
			return offsets, err
		}
		for _, record := range batch.records {
			if string(record.Value) != strconv.FormatUint(record.Offset, 10) {
				t.Errorf("offset %d has the value %q", record.Offset, record.Value)
			}
			offsets = append(offsets, record.Offset)
		}
	}
}

func TestRepetitionsAreCutOff(t *testing.T) {
	progress := progress{next: new(uint64(4))}
	batches := []*pb.StoredBatch{stored(0, 2), stored(2, 6), stored(2, 6), stored(6, 7), stored(5, 9)}
	progress.push(&pb.ReadResponse{Batches: batches})
	offsets, err := drain(t, &progress)
	if err != nil || !slices.Equal(offsets, []uint64{4, 5, 6, 7, 8}) {
		t.Errorf("%v %v", offsets, err)
	}
}

func TestNothingAfterAGapIsReturned(t *testing.T) {
	progress := progress{next: new(uint64(0))}
	progress.push(&pb.ReadResponse{Batches: []*pb.StoredBatch{stored(0, 2), stored(3, 4), stored(2, 3)}})
	offsets, err := drain(t, &progress)
	if err == nil || err.Kind != ErrCorrupt || !slices.Equal(offsets, []uint64{0, 1}) {
		t.Errorf("%v %v", offsets, err)
	}
	if rest, err := drain(t, &progress); err != nil || len(rest) > 0 || *progress.next != 2 {
		t.Errorf("%v %v, next %d", rest, err, *progress.next)
	}
}

func TestDamagedBatchesAreNotReturned(t *testing.T) {
	short, foreign := stored(0, 2), stored(0, 2)
	short.Count = 3
	foreign.Batch = []byte("something else")
	foreign.BatchCrc32C = checksum(foreign.Batch)
	for _, batch := range []*pb.StoredBatch{short, foreign} {
		progress := progress{next: new(uint64(0))}
		progress.push(&pb.ReadResponse{Batches: []*pb.StoredBatch{batch}})
		if offsets, err := drain(t, &progress); err == nil || len(offsets) > 0 {
			t.Errorf("%v %v", offsets, err)
		}
	}
}

func TestGapsAmongCompactedRecordsCountOnlyAfterTheBatchesBeforeThem(t *testing.T) {
	progress := progress{next: new(uint64(0)), compacted: true}
	progress.push(&pb.ReadResponse{Batches: []*pb.StoredBatch{stored(1, 2), stored(4, 6)}, FilteredTo: new(uint64(9))})
	if offsets, err := drain(t, &progress); err != nil || !slices.Equal(offsets, []uint64{1, 4, 5}) || *progress.next != 9 {
		t.Errorf("%v %v, next %d", offsets, err, *progress.next)
	}
}
