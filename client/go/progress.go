package quorate

import (
	"math"
	"slices"
	"time"

	pb "quorate/internal/quoratev1"
)

// Start says where to start reading. The zero value is the first record that can be read, or the end of the log for a
// tail.
type Start struct {
	kind  startKind
	value uint64
}

type startKind int

const (
	startDefault startKind = iota
	startOffset
	startTime
	startLast
)

// FromOffset starts at this offset.
func FromOffset(offset uint64) Start { return Start{startOffset, offset} }

// FromTime starts at the first record with this time or a later one, in whole milliseconds.
func FromTime(at time.Time) Start { return Start{startTime, uint64(max(at.UnixMilli(), 0))} }

// FromLast starts with the last n records.
func FromLast(n uint64) Start { return Start{startLast, n} }

// FromOldest starts with the oldest record that can be read.
func FromOldest() Start { return FromLast(math.MaxUint64) }

// FromEnd starts after the newest record.
func FromEnd() Start { return FromLast(0) }

func (s Start) toWire() *pb.ReadFrom {
	switch s.kind {
	case startOffset:
		return &pb.ReadFrom{From: &pb.ReadFrom_Offset{Offset: s.value}}
	case startTime:
		return &pb.ReadFrom{From: &pb.ReadFrom_TimestampMs{TimestampMs: s.value}}
	case startLast:
		return &pb.ReadFrom{From: &pb.ReadFrom_Last{Last: s.value}}
	default:
		return nil
	}
}

// A reader's progress through a log. Returns every record once and in order, whatever the streams repeat or leave out.
// No I/O.
type progress struct {
	// The offset after the last popped batch or gap. nil until the first batch, if the read started at a time.
	next     *uint64
	received []*pb.StoredBatch
	// The records of the last popped batch. The next one reuses the slice, but not the bytes that it points to.
	decoded []ReadRecord
	// A batch could not be unpacked. The nodes' decoder accepts some malformed frames that this client's refuses.
	needsPlain bool
	// The read includes compacted records.
	compacted bool
	// The node has sent such records, so offsets may have gaps. A log can become a table while it is being read.
	allowsGaps bool
}

// Sets the first offset from the stream's first message. For a time, only the first batch shows that offset.
func (p *progress) begin(start Start, compacted bool, header *pb.ReadHeader) {
	oldest := header.StartOffset
	p.compacted = compacted
	if compacted && header.RowsFrom != nil {
		oldest = min(oldest, *header.RowsFrom)
	}
	switch start.kind {
	case startOffset:
		p.next = &start.value
	case startLast:
		p.next = new(max(header.NextOffset-min(start.value, header.NextOffset), oldest))
	}
}

// The packings to ask for on the next stream.
func (p *progress) packings() []pb.Packing {
	if p.needsPlain {
		return nil
	}
	return acceptedPackings
}

// Records that were received together, and the size of the whole batch.
type readBatch struct {
	records []ReadRecord
	bytes   int
}

func (p *progress) push(response *pb.ReadResponse) {
	p.received = append(p.received, response.Batches...)
	if p.compacted && response.FilteredTo != nil {
		p.allowsGaps = true
		// An empty batch marks the end of a gap, which counts only after the batches before it.
		p.received = append(p.received, &pb.StoredBatch{FirstOffset: *response.FilteredTo})
	}
}

// The next batch, without records that were returned before. It has no records if there is none. An error means that
// the stream can't be trusted: everything that it has sent is dropped. The slice is valid until the next call.
func (p *progress) pop() (readBatch, *Error) {
	for len(p.received) > 0 {
		stored := p.received[0]
		p.received[0] = nil
		p.received = p.received[1:]
		batch, err := p.take(stored)
		if err != nil {
			p.received = nil
			return readBatch{}, err
		}
		if len(batch.records) > 0 {
			return batch, nil
		}
	}
	return readBatch{}, nil
}

func (p *progress) take(stored *pb.StoredBatch) (readBatch, *Error) {
	first := stored.FirstOffset
	if stored.Packed != nil {
		plain, err := unpack(stored.Packed)
		if err != nil {
			p.needsPlain = true
			return readBatch{}, newError(ErrCorrupt, "the batch at offset %d can't be unpacked: %v", first, err)
		}
		stored.Batch, stored.Packed = plain, nil
	}
	if checksum(stored.Batch) != stored.BatchCrc32C {
		return readBatch{}, newError(ErrCorrupt,
			"the batch at offset %d is damaged: its checksum does not match", first)
	}
	end := first + uint64(stored.Count)
	from, to := max(stored.VisibleFrom, first), end
	if stored.VisibleTo != 0 {
		to = min(stored.VisibleTo, end)
	}
	if p.next != nil {
		if to <= *p.next {
			// A repetition.
			return readBatch{}, nil
		}
		if from > *p.next && !p.allowsGaps {
			return readBatch{}, newError(ErrCorrupt, "the answer lacks the records from offset %d to %d", *p.next, from)
		}
		from = max(from, *p.next)
	}
	if from >= to {
		if p.allowsGaps && p.next != nil {
			p.next = &to
		}
		return readBatch{}, nil
	}
	if err := p.decode(stored); err != nil {
		return readBatch{}, err
	}
	p.next = &to
	return readBatch{p.decoded[from-first : to-first], len(stored.Batch)}, nil
}

func (p *progress) decode(stored *pb.StoredBatch) *Error {
	first := stored.FirstOffset
	info := &BatchInfo{FirstOffset: first, Records: int(stored.Count), WriterEpoch: stored.GetWriterEpoch()}
	if producer := stored.Producer; producer != nil {
		copy(info.Producer[:], producer.Id)
		info.Sequence = producer.Sequence
	}
	records := slices.Grow(p.decoded[:0], int(min(stored.Count, MaxBatchRecords)))
	template := ReadRecord{Offset: first, Time: unixTime(stored.TimestampMs), Batch: info}
	records, err := decodeBatch(records, stored.Batch, template)
	if err != nil {
		return newError(ErrCorrupt, "the batch at offset %d is damaged: %v", first, err)
	}
	// Records of a longer batch would keep its message in memory.
	clear(p.decoded[min(len(records), len(p.decoded)):])
	p.decoded = records
	if len(records) != int(stored.Count) {
		return newError(ErrCorrupt,
			"the batch at offset %d has %d records instead of %d", first, len(records), stored.Count)
	}
	return nil
}
