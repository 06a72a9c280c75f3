package quorate_test

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "quorate/internal/quoratev1"
)

// A log for tests: offsets, deduplication, fencing and refusals. The conditions are checked in the same order as in a
// real one.

// Appends remembered of each producer.
const producerWindow = 64

type fakeProducer struct {
	next       uint64
	remembered []rememberedAppend
}

type rememberedAppend struct {
	sequence, first uint64
	count           uint32
	crc             uint32
}

type fakeLog struct {
	incarnation, start, next, epoch uint64
	batches                         []*pb.StoredBatch
	producers                       map[string]*fakeProducer
	cursors                         map[string]*fakeCursor
	// Only RefuseAppends with MaxRecords, and TrimAcknowledged, have an effect.
	retention *pb.Retention
	// Of the topic that begins with this log. The others don't exist.
	partitions uint32
}

// Why the log refuses a new batch, apart from its producer. 0: it doesn't.
func (l *fakeLog) refuses(part *pb.AppendPart) pb.ErrorKind {
	conditions, count := part.GetConditions(), uint64(len(decodeBatch(part.Batch).Records))
	switch epoch := conditions.GetWriterEpoch(); {
	case epoch < l.epoch:
		return pb.ErrorKind_ERROR_KIND_FENCED
	case epoch > l.epoch:
		return pb.ErrorKind_ERROR_KIND_EPOCH_NOT_GRANTED
	case conditions != nil && conditions.ExpectedOffset != nil && *conditions.ExpectedOffset != l.next:
		return pb.ErrorKind_ERROR_KIND_OFFSET_MISMATCH
	case l.retention.GetOnFull() == pb.OnFull_ON_FULL_REFUSE_APPENDS && l.next-l.start+count > l.retention.GetMaxRecords():
		return pb.ErrorKind_ERROR_KIND_LOG_FULL
	}
	return 0
}

// Refuses an append that may belong in another partition.
func (l *fakeLog) refusesAsTopic(part *pb.AppendPart) *pb.ErrorDetail {
	if l.partitions <= 1 || !part.GetConditions().GetMeansTopic() {
		return nil
	}
	records := decodeBatch(part.Batch).Records
	hasKey := slices.ContainsFunc(records, func(record *pb.Record) bool { return record.Key != nil })
	if !hasKey && part.Conditions.ExpectedOffset == nil {
		return nil
	}
	detail := refusal(pb.ErrorKind_ERROR_KIND_INVALID)
	detail.Reason = pb.ErrorReason_ERROR_REASON_PARTITIONED
	return detail
}

func (l *fakeLog) trimAcknowledged() {
	if !l.retention.GetTrimAcknowledged() {
		return
	}
	lowest := l.next
	for _, cursor := range l.cursors {
		lowest = min(lowest, cursor.position)
	}
	l.start = max(l.start, lowest)
}

// All values, in order.
func (l *fakeLog) values() []string {
	all := []string{}
	for _, stored := range l.batches {
		for _, record := range decodeBatch(stored.Batch).Records {
			all = append(all, string(record.Value))
		}
	}
	return all
}

func checksum(bytes []byte) uint32 { return crc32.Checksum(bytes, crc32.MakeTable(crc32.Castagnoli)) }

func decodeBatch(bytes []byte) *pb.RecordBatch {
	var batch pb.RecordBatch
	if err := proto.Unmarshal(bytes, &batch); err != nil {
		panic(err)
	}
	return &batch
}

type fakeState struct {
	logs         map[string]*fakeLog
	term         uint64
	index        uint64
	incarnations uint64
	// Repetitions that were recognised.
	duplicates int
	// Shared cursors hand out nothing.
	isFull bool
}

func (s *fakeState) stamp(log *fakeLog) *pb.Stamp {
	stamp := &pb.Stamp{Term: s.term, LogIndex: s.index}
	if log != nil {
		stamp.NextOffset, stamp.WriterEpoch = log.next, log.epoch
	}
	return stamp
}

func (s *fakeState) position() []byte { return binary.BigEndian.AppendUint64(nil, s.index) }

func (s *fakeState) create(name string) *fakeLog {
	s.index++
	s.incarnations++
	log := &fakeLog{incarnation: s.incarnations, producers: map[string]*fakeProducer{}, cursors: map[string]*fakeCursor{}}
	s.logs[name] = log
	return log
}

func refusal(kind pb.ErrorKind) *pb.ErrorDetail {
	usual := manual()[int(kind)]
	return &pb.ErrorDetail{
		Kind: kind, Retryable: usual.retryable, Effect: usual.effect, Message: "scripted: " + kind.String(),
	}
}

func (s *fakeState) append(part *pb.AppendPart) (*pb.AppendedPart, *pb.ErrorDetail) {
	s.index++
	log := s.logs[part.Log]
	refuse := func(kind pb.ErrorKind) *pb.ErrorDetail {
		detail := refusal(kind)
		detail.Stamp = s.stamp(log)
		if log != nil {
			detail.NextOffset = new(log.next)
			if log.epoch > 0 {
				detail.WriterEpoch = new(log.epoch)
			}
		}
		return detail
	}
	crc := checksum(part.Batch)
	if part.BatchCrc32C == nil || *part.BatchCrc32C != crc {
		return nil, refuse(pb.ErrorKind_ERROR_KIND_INVALID)
	}
	count := uint32(len(decodeBatch(part.Batch).Records))
	conditions := part.GetConditions()
	if conditions == nil {
		conditions = &pb.AppendConditions{}
	}
	switch {
	case log == nil:
		return nil, refuse(pb.ErrorKind_ERROR_KIND_LOG_NOT_FOUND)
	case conditions.GetIncarnation() != 0 && conditions.GetIncarnation() != log.incarnation:
		return nil, refuse(pb.ErrorKind_ERROR_KIND_LOG_RECREATED)
	}
	done := func(first uint64, count uint32, deduplicated bool) *pb.AppendedPart {
		return &pb.AppendedPart{
			FirstOffset: first, NextOffset: first + uint64(count), TimestampMs: first + 1, Deduplicated: deduplicated,
			Incarnation: log.incarnation,
		}
	}
	producer := conditions.GetProducer()
	known := log.producers[string(producer.GetId())]
	if producer != nil && known != nil && producer.Sequence < known.next {
		for _, old := range known.remembered {
			if old.sequence != producer.Sequence {
				continue
			}
			if old.crc != crc {
				return nil, refuse(pb.ErrorKind_ERROR_KIND_SEQUENCE_REUSED)
			}
			s.duplicates++
			return done(old.first, old.count, true), nil
		}
		stale := refuse(pb.ErrorKind_ERROR_KIND_SEQUENCE_STALE)
		stale.NextSequence = new(known.next)
		return nil, stale
	}
	if detail := log.refusesAsTopic(part); detail != nil {
		return nil, detail
	}
	if kind := log.refuses(part); kind != 0 {
		return nil, refuse(kind)
	}
	first := log.next
	if producer != nil {
		if known == nil {
			if producer.Sequence > 0 {
				return nil, refuse(pb.ErrorKind_ERROR_KIND_PRODUCER_UNKNOWN)
			}
			known = &fakeProducer{}
			log.producers[string(producer.Id)] = known
		}
		if producer.Sequence > known.next {
			gap := refuse(pb.ErrorKind_ERROR_KIND_SEQUENCE_GAP)
			gap.NextSequence = new(known.next)
			return nil, gap
		}
		known.next++
		known.remembered = append(known.remembered, rememberedAppend{producer.Sequence, first, count, crc})
		if len(known.remembered) > producerWindow {
			known.remembered = known.remembered[1:]
		}
	}
	log.next += uint64(count)
	log.batches = append(log.batches, &pb.StoredBatch{
		FirstOffset: first,
		Count:       count,
		TimestampMs: first + 1,
		Batch:       part.Batch,
		BatchCrc32C: crc,
		Producer:    producer,
		WriterEpoch: conditions.WriterEpoch,
	})
	return done(first, count, false), nil
}
