package quorate

import (
	"time"
)

// The appends of a producer that are not answered yet: how they are combined into batches and numbered, and what a
// refusal means for the batches after it. No I/O, no clock.
//
// Batches can be sent again without being appended twice or out of order, for three reasons. A numbered batch keeps its
// sequence and its bytes. The log accepts a sequence only as the producer's next one, and recognises a retry. And
// the producer always starts again with the oldest unanswered batch. So old connections may still deliver copies of a
// batch: it is appended once, and never before its predecessor.
//
// A log forgets a producer a day after its last append, earlier if it has to remember others, and when the producer
// ends. After that:
//
//   - The log accepts a batch with sequence 0 as new. So it must not forget a producer while a copy of its first batch
//     may still be on an old connection ([window.mayEnd]).
//   - The log refuses any other sequence with PRODUCER_UNKNOWN. This copy was not appended, and no later one will be.
//     But an earlier copy may have been appended before the log forgot the producer. The time since it was sent proves
//     nothing, because a log may forget at any time. The batch was certainly not appended if there was no other copy,
//     or if the log has not grown since this producer's last append ([window.refuse]). Then its records can be sent
//     again under another id.
type window struct {
	maxBatches  int
	targetBytes int

	pending      []submission
	pendingBytes int
	inFlight     []inFlight
	nextSequence uint64
	// The log's next offset after the last acknowledged batch.
	reached *uint64
	// Another copy of batch 0 may still reach the log.
	firstMayComeAgain bool
	// Numbers of submissions so far, and of those that are answered.
	submitted, answered int
}

// While fewer batches than this are in flight, waiting records are sent at once, however few they are. Otherwise they
// wait for a full batch or for an answer. That combines the records of many callers without a timer. The driver gives
// callers that were just answered the chance to be part of the next batch.
const eagerBatches = 4

// One caller's records.
type submission struct {
	batch batch
	// The batch keeps its records and is not combined with others.
	exact  bool
	at     time.Time
	ticket *Ticket
}

// A numbered batch.
type inFlight struct {
	sequence uint64
	batch    batch
	// The callers in order, each with its number of records.
	callers []caller
	// When the first of them began to wait.
	since time.Time
	// Sent on the current connection.
	sent bool
	// An earlier copy may have reached the log, and may take effect.
	doubtful  bool
	firstSent time.Time
}

type caller struct {
	records int
	ticket  *Ticket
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

func (w *window) submit(submission submission) {
	w.submitted++
	w.pendingBytes += len(submission.batch.bytes)
	w.pending = append(w.pending, submission)
}

func (w *window) isEmpty() bool { return len(w.inFlight) == 0 && len(w.pending) == 0 }

func (w *window) isIdle() bool { return len(w.inFlight) == 0 }

// Whether the waiting records fill a batch.
func (w *window) hasFullBatch() bool { return w.pendingBytes >= w.targetBytes }

// When the first unanswered caller began to wait. Zero if there is none.
func (w *window) oldest() time.Time {
	if len(w.inFlight) > 0 {
		return w.inFlight[0].since
	}
	if len(w.pending) > 0 {
		return w.pending[0].at
	}
	return time.Time{}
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

// Combines waiting submissions into batches, and numbers those that may be sent now.
func (w *window) pack() {
	for len(w.inFlight) < w.maxBatches && len(w.pending) > 0 {
		first := &w.pending[0]
		if len(w.inFlight) >= eagerBatches && !first.exact && !w.hasFullBatch() {
			return
		}
		taken, bytes, records := 1, len(first.batch.bytes), first.batch.records
		for ; taken < len(w.pending) && !first.exact; taken++ {
			next := &w.pending[taken]
			fits := !next.exact && bytes+len(next.batch.bytes) <= w.targetBytes &&
				records+next.batch.records <= MaxBatchRecords
			if !fits {
				break
			}
			bytes += len(next.batch.bytes)
			records += next.batch.records
		}
		w.inFlight = append(w.inFlight, w.number(w.pending[:taken], bytes, records))
		clear(w.pending[:taken])
		w.pending = w.pending[taken:]
		w.pendingBytes -= bytes
	}
}

func (w *window) number(submissions []submission, bytes, records int) inFlight {
	numbered := inFlight{
		sequence: w.nextSequence,
		batch:    submissions[0].batch,
		callers:  make([]caller, len(submissions)),
		since:    submissions[0].at,
	}
	if len(submissions) > 1 {
		numbered.batch = batch{make([]byte, 0, bytes), records}
	}
	for at, submission := range submissions {
		numbered.callers[at] = caller{submission.batch.records, submission.ticket}
		if len(submissions) > 1 {
			numbered.batch.bytes = append(numbered.batch.bytes, submission.batch.bytes...)
		}
	}
	w.nextSequence++
	return numbered
}

// Passes to send, in order, the batches that were not sent on the current connection. Returns whether no other batch
// was waiting for an answer there.
func (w *window) send(now time.Time, send func(sequence uint64, batch batch)) bool {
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
		send(batch.sequence, batch.batch)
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

func (w *window) pop() {
	copy(w.inFlight, w.inFlight[1:])
	w.inFlight[len(w.inFlight)-1] = inFlight{}
	w.inFlight = w.inFlight[:len(w.inFlight)-1]
}

// Batch tag was appended: answers its callers, each with its own offsets. Fails if the answer does not match the batch,
// so that the connection can't be trusted.
func (w *window) acknowledge(tag uint64, answer Appended, receipt Receipt) *Error {
	front, err := w.front(tag)
	if err != nil {
		return err
	}
	if answer.NextOffset-answer.FirstOffset != uint64(front.batch.records) || answer.NextOffset < answer.FirstOffset {
		return broken(EffectUnknown, "%d records were sent, but the answer reports the offsets %d to %d",
			front.batch.records, answer.FirstOffset, answer.NextOffset)
	}
	w.reached = &answer.NextOffset
	w.firstMayComeAgain = w.firstMayComeAgain || front.sequence == 0 && front.doubtful
	own := answer
	for _, caller := range front.callers {
		own.NextOffset = own.FirstOffset + uint64(caller.records)
		caller.ticket.receipt = receipt
		caller.ticket.answer(own, nil)
		own.FirstOffset = own.NextOffset
		w.answered++
	}
	w.pop()
	return nil
}

// Batch tag was refused.
func (w *window) refuse(tag uint64, err *Error) (verdict, *Error) {
	front, unexpected := w.front(tag)
	if unexpected != nil {
		return verdictResend, unexpected
	}
	if err.Kind == ErrSequenceStale {
		for _, caller := range front.callers {
			caller.ticket.answer(Appended{}, err)
			w.answered++
		}
		w.pop()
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
		for _, caller := range batch.callers {
			caller.ticket.answer(Appended{}, own)
		}
	}
	for _, submission := range w.pending {
		submission.ticket.answer(Appended{}, err.toSecondary(EffectNone))
	}
	w.inFlight, w.pending, w.pendingBytes = nil, nil, 0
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
