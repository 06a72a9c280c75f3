package quorate

import (
	"time"

	"google.golang.org/grpc/mem"
)

// The appends of a producer that are not answered yet: when their batches are numbered, and what a
// refusal means for the batches after it. No I/O, no clock.
//
// Batches can be sent again without being appended twice or out of order, for three reasons. A numbered batch keeps its
// sequence and its bytes. The log accepts a sequence only as the producer's next one, and recognises a retry. And
// the producer always starts again with the oldest unanswered batch. So old connections may still deliver copies of a
// batch: it is appended once, and never before its predecessor.
//
// A log forgets a producer a day after its last append, and when the producer ends. After that:
//
//   - The log accepts a batch with sequence 0 as new. So it must not forget a producer while a copy of its first batch
//     may still be on an old connection ([window.mayEnd]).
//   - The log refuses any other sequence with PRODUCER_UNKNOWN. This copy was not appended, and no later one will be.
//     But an earlier copy may have been appended before the log forgot the producer. The time since it was sent proves
//     nothing, because any caller may end a producer. The batch was certainly not appended if there was no other
//     copy, or if the log has not grown since this producer's last append ([window.refuse]). Then its records can be
//     sent again under another id.
type window struct {
	maxBatches int

	queue        *queue
	inFlight     []inFlight
	nextSequence uint64
	// The log's next offset after the last acknowledged batch.
	reached *uint64
	// Another copy of batch 0 may still reach the log.
	firstMayComeAgain bool
	// Number of appends that are answered.
	answered int
}

// While fewer batches than this are in flight, waiting records are sent at once, however few they are. Otherwise they
// wait for a full batch or for an answer. That combines the records of many callers without a timer. The driver gives
// callers that were just answered the chance to be part of the next batch.
const eagerBatches = 4

// A numbered batch.
type inFlight struct {
	*draft
	sequence uint64
	// Counts references to the bytes: one of the window, and one of each stream that has not written them yet.
	buffer   mem.Buffer
	checksum uint32
	// Sent on the current connection.
	sent bool
	// An earlier copy may have reached the log, and may take effect.
	doubtful  bool
	firstSent time.Time
}

// What a refusal means.
type verdict int

const (
	// The batch was appended long ago. It is answered, and the others continue.
	verdictAnswered verdict = iota
	// Connect again and send everything again.
	verdictResend
	// The batch is appended, but copies of it are missing. A retry waits for them again.
	verdictCopiesMissing
	// The log forgot this producer and has appended none of the unanswered batches: the producer can continue under
	// another id.
	verdictForgotten
	// The producer can't continue.
	verdictFatal
)

func (w *window) isIdle() bool { return len(w.inFlight) == 0 }

// When the first unanswered caller began to wait. Zero if there is none.
func (w *window) oldest() time.Time {
	if len(w.inFlight) > 0 {
		return w.inFlight[0].since
	}
	return w.queue.backlog().since
}

// Whether the log may forget this producer: it has appended something, everything is answered, and no copy of its first
// batch can still reach the log, which would append it again.
func (w *window) mayEnd() bool { return w.isIdle() && w.nextSequence > 0 && !w.firstMayComeAgain }

// Starts the sequences again, for another producer id. Allowed only if nothing is in flight, or after
// [verdictForgotten]: then no batch with an old sequence can still be appended.
func (w *window) renumber() {
	w.nextSequence, w.firstMayComeAgain = 0, false
	for at := range w.inFlight {
		batch := &w.inFlight[at]
		batch.sequence = w.nextSequence
		batch.sent, batch.doubtful, batch.firstSent = false, false, time.Time{}
		w.nextSequence++
	}
}

// When the oldest batch was first sent, if an earlier copy may have been appended. Else zero.
func (w *window) inDoubtSince() time.Time {
	if len(w.inFlight) > 0 && w.inFlight[0].doubtful {
		return w.inFlight[0].firstSent
	}
	return time.Time{}
}

// The sequence after the last answered batch.
func (w *window) acknowledged() uint64 {
	if len(w.inFlight) > 0 {
		return w.inFlight[0].sequence
	}
	return w.nextSequence
}

// Numbers the batches that may be sent now.
func (w *window) pack() {
	for len(w.inFlight) < w.maxBatches {
		d := w.queue.take(len(w.inFlight) >= eagerBatches)
		if d == nil {
			return
		}
		buffer := mem.NewBuffer(new(d.bytes), batchBuffers)
		w.inFlight = append(w.inFlight, inFlight{
			draft: d, sequence: w.nextSequence, buffer: buffer, checksum: checksum(d.bytes),
		})
		w.nextSequence++
	}
}

// Passes to send, in order, the batches that were not sent on the current connection. Returns whether no other batch
// was waiting for an answer there.
func (w *window) send(now time.Time, send func(*inFlight)) bool {
	first := len(w.inFlight) > 0 && !w.inFlight[0].sent
	for at := range w.inFlight {
		batch := &w.inFlight[at]
		if batch.sent {
			continue
		}
		batch.sent = true
		if batch.firstSent.IsZero() {
			batch.firstSent = now
		}
		send(batch)
	}
	return first
}

// The connection is lost. delivered: the node may have received what was sent on it.
func (w *window) disconnected(delivered bool) {
	for at := range w.inFlight {
		batch := &w.inFlight[at]
		batch.doubtful = batch.doubtful || batch.sent && delivered
		batch.sent = false
	}
}

// The oldest batch, if tag is its answer. Answers come in the order of requests.
func (w *window) front(tag uint64) (*inFlight, *Error) {
	if len(w.inFlight) > 0 && w.inFlight[0].sequence == tag && w.inFlight[0].sent {
		return &w.inFlight[0], nil
	}
	return nil, broken(EffectUnknown, "an answer to batch %d came instead of %d", tag, w.acknowledged())
}

// Answers the callers of the oldest batch, and removes it.
func (w *window) pop(appended Appended, err *Error) {
	front := &w.inFlight[0]
	front.buffer.Free()
	front.outcome.answer(appended, err)
	w.answered += front.appends
	copy(w.inFlight, w.inFlight[1:])
	w.inFlight[len(w.inFlight)-1] = inFlight{}
	w.inFlight = w.inFlight[:len(w.inFlight)-1]
}

// Batch tag was appended: answers its callers. Fails if the answer does not match the batch, so that the
// connection can't be trusted.
func (w *window) acknowledge(tag uint64, answer Appended, receipt Receipt) *Error {
	front, err := w.front(tag)
	if err != nil {
		return err
	}
	if answer.NextOffset-answer.FirstOffset != uint64(front.records) || answer.NextOffset < answer.FirstOffset {
		return broken(EffectUnknown, "%d records were sent, but the answer reports the offsets %d to %d",
			front.records, answer.FirstOffset, answer.NextOffset)
	}
	w.reached = &answer.NextOffset
	w.firstMayComeAgain = w.firstMayComeAgain || front.sequence == 0 && front.doubtful
	front.outcome.receipt = receipt
	w.pop(answer, nil)
	return nil
}

// Batch tag was refused.
func (w *window) refuse(tag uint64, err *Error) (verdict, *Error) {
	front, unexpected := w.front(tag)
	if unexpected != nil {
		return verdictResend, unexpected
	}
	if err.Kind == ErrSequenceStale {
		w.pop(Appended{}, err)
		return verdictAnswered, err
	}
	// The error tells the effect of this copy.
	front.sent = false
	// See the comment on [window]. Later batches can't be in the log unless this one is.
	unknown := err.Kind == ErrProducerUnknown && front.sequence > 0
	notGrown := w.reached != nil && err.NextOffset != nil && *err.NextOffset == *w.reached
	if unknown && (!front.doubtful || notGrown) {
		return verdictForgotten, err
	}
	if err.Effect == EffectApplied && (err.Kind == ErrDeadline || err.Kind == ErrUnavailable) {
		front.doubtful = true
		return verdictCopiesMissing, err
	}
	if err.Retryable {
		front.doubtful = front.doubtful || err.Effect == EffectUnknown
		return verdictResend, err
	}
	return verdictFatal, err
}

// Answers all callers, because the producer can't continue after err, which concerns the oldest batch. Later batches
// can't be in the log unless that one is.
func (w *window) fail(err *Error) {
	w.queue.close()
	first := EffectNone
	for at, batch := range w.inFlight {
		maybe := batch.doubtful || batch.sent
		own := err.afterUnknown(maybe, true)
		switch {
		case at == 0:
			first = own.Effect
		case first == EffectNone || !maybe:
			own = err.toSecondary(EffectNone)
		default:
			own = err.toSecondary(EffectUnknown)
		}
		batch.outcome.answer(Appended{}, own)
	}
	w.inFlight = nil
	for d := w.queue.take(false); d != nil; d = w.queue.take(false) {
		d.outcome.answer(Appended{}, err.toSecondary(EffectNone))
	}
}

// After this many silent connections in a row, the time to wait for an answer does not get longer.
const maxSilences = 8

// How long to wait for an answer before a connection is abandoned. The time doubles with each such connection in a row,
// so that sending everything again does not make a slow cluster slower.
func answerTimeout(inARow int) time.Duration {
	const first = 3 * time.Second
	// As long as a node waits for a quorum.
	const last = 30 * time.Second
	return min(first<<min(inARow, maxSilences), last)
}

// The time between two moments, by the longer one of two clocks: monotonic time stands still while a machine is
// suspended, and the wall clock can be set back. For times that must not be measured too short, where too long does no
// harm.
func surelyPassed(since, now time.Time) time.Duration {
	return max(now.Sub(since), now.Round(0).Sub(since.Round(0)))
}
