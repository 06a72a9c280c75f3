package quorate

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// MaxBatchesInFlight is the most batches that a producer can have in flight. A log remembers twice as many batches of
// each producer, so it can still give the offsets of all of them after a failure.
const MaxBatchesInFlight = 32

// Cost of a submission in addition to its bytes. Limits the number of very small ones.
const overheadBytes = 64

// ProducerOptions are the settings of a producer. The zero value is right for most.
type ProducerOptions struct {
	// ID and NextSequence continue where another producer was, perhaps in another process; see [Producer.AppendBatch].
	// Default: a new random id, and sequence 0.
	ID           ProducerID
	NextSequence uint64
	// WriterEpoch is the log's, as returned by [Client.Fence]. Required if the log was fenced.
	WriterEpoch uint64
	// Incarnation is the only one of the log that the producer appends to. Default: the one that exists when the
	// producer is opened. A producer never continues in a log that was created again under the same name.
	Incarnation uint64
	// MaxBytesInFlight limits the bytes of unanswered appends. When the limit is reached, [Producer.Append] waits.
	// Default: 8 MiB.
	MaxBytesInFlight int
	// MaxBatchesInFlight limits the batches that are sent and not answered. Default and maximum:
	// [MaxBatchesInFlight].
	MaxBatchesInFlight int
	// TargetBatchBytes is up to which size waiting records are combined into one batch. Default: 512 KiB.
	TargetBatchBytes int
	// DeliveryTimeout is how long an append may take until it is acknowledged. After that the producer fails, because
	// skipping a batch would change the order. Default: 2 minutes. Maximum: 12 hours, which is half of the time after
	// which a log forgets a producer.
	DeliveryTimeout time.Duration
	// Ack says how many copies each append waits for. If they aren't confirmed within DeliveryTimeout, the producer
	// fails: the oldest append with [ErrDeadline], EffectApplied and the nodes that are missing.
	Ack Ack
	// Receipts asks the leader which nodes have each append on disk: see [Ticket.Receipt].
	Receipts bool
}

func (o *ProducerOptions) complete() *Error {
	if o.MaxBytesInFlight == 0 {
		o.MaxBytesInFlight = 8 << 20
	}
	if o.MaxBatchesInFlight == 0 {
		o.MaxBatchesInFlight = MaxBatchesInFlight
	}
	if o.TargetBatchBytes == 0 {
		o.TargetBatchBytes = 512 << 10
	}
	if o.DeliveryTimeout == 0 {
		o.DeliveryTimeout = 2 * time.Minute
	}
	o.DeliveryTimeout = min(o.DeliveryTimeout, maxAge)
	switch {
	case o.MaxBytesInFlight < 1 || o.DeliveryTimeout < 0:
		return newError(ErrInvalid, "MaxBytesInFlight and DeliveryTimeout can't be negative")
	case o.MaxBatchesInFlight < 1 || o.MaxBatchesInFlight > MaxBatchesInFlight:
		return newError(ErrInvalid, "MaxBatchesInFlight must be from 1 to %d", MaxBatchesInFlight)
	case o.TargetBatchBytes < 1 || o.TargetBatchBytes > MaxBatchBytes:
		return newError(ErrInvalid, "TargetBatchBytes must be from 1 to %d", MaxBatchBytes)
	case o.NextSequence > 0 && o.ID == ProducerID{}:
		return newError(ErrInvalid, "a sequence needs a producer id")
	}
	return nil
}

// Producer appends to one log: every record exactly once and in order, whatever happens to connections and leaders. You
// don't have to wait for an answer before the next append, so many can be in flight.
//
// If an append fails, the producer can't continue, and all later appends fail, too. Otherwise the order could change.
// Open another producer, and look at the effects of the errors to find out what to append again.
type Producer struct {
	client *Client
	log    string
	id     ProducerID
	// Of the log. 0: not known before the first answer, because the caller may append, but not read.
	incarnation atomic.Uint64
	// The log's next offset when the producer was opened. nil if the producer did not look.
	found *uint64

	bytes        *semaphore.Weighted
	maxBytes     int
	acknowledged atomic.Uint64
	// Why the producer can't continue. Set once.
	failure atomic.Pointer[Error]
	// Why the last attempt failed, until there is progress. For the errors of callers that time out earlier.
	reason atomic.Pointer[Error]

	queue *queue
	// Closed when everything is answered and no more appends are accepted.
	ended chan struct{}
}

// NewProducer looks up the log and opens a producer. Use one if one writer has many records that must stay in order, or
// if you need a writer epoch. For everything else, [Client.Append] is simpler.
func (c *Client) NewProducer(ctx context.Context, log string, options ProducerOptions) (*Producer, error) {
	producer, err := c.openProducer(ctx, log, options, sharing{})
	if err != nil {
		return nil, err
	}
	return producer, nil
}

func (c *Client) openProducer(ctx context.Context, log string, options ProducerOptions, shares sharing) (*Producer, *Error) {
	if err := options.complete(); err != nil {
		return nil, err
	}
	p := &Producer{
		client:   c,
		log:      log,
		id:       options.ID,
		bytes:    semaphore.NewWeighted(int64(options.MaxBytesInFlight)),
		maxBytes: options.MaxBytesInFlight,
		queue:    &queue{targetBytes: options.TargetBatchBytes, wake: make(chan struct{}, 1)},
		ended:    make(chan struct{}),
	}
	p.incarnation.Store(options.Incarnation)
	if options.Incarnation == 0 {
		info, _, err := c.describe(ctx, log, Consistency{Level: Linearizable})
		switch {
		case err == nil:
			p.incarnation.Store(info.Incarnation)
			p.found = &info.NextOffset
		case err.Kind != ErrNotAllowed:
			return nil, err
		}
	}
	renewable := options.ID == ProducerID{}
	if renewable {
		// Nothing can have been appended under a new id.
		p.id, p.found = NewProducerID(), new(uint64)
	}
	p.acknowledged.Store(options.NextSequence)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return nil, closedError()
	}
	c.producers[p] = struct{}{}
	c.tasks.Go(newDriver(p, options, shares, renewable).run)
	return p, nil
}

// ID returns the id with which the producer started. If it was random, the producer takes another one when the log has
// forgotten the first. That happens after a day without appends.
func (p *Producer) ID() ProducerID { return p.id }

// Incarnation returns the incarnation of the log that the producer appends to. If the caller may not read the log, it
// is 0 until the first append is acknowledged.
func (p *Producer) Incarnation() uint64 { return p.incarnation.Load() }

// NextSequence returns the sequence after the last acknowledged batch, where another producer can continue
// ([ProducerOptions.NextSequence]).
func (p *Producer) NextSequence() uint64 { return p.acknowledged.Load() }

// WasThere reports whether the records were in the log before this producer was opened, so an earlier run has appended
// them. [Appended.Deduplicated] does not tell that: it is also true if this producer sent the records twice, because
// the first answer was lost.
func (p *Producer) WasThere(appended Appended) bool {
	if p.found == nil {
		return appended.Deduplicated
	}
	return appended.FirstOffset < *p.found
}

// Append accepts records and returns a ticket for the result. It waits only if too many bytes are in flight
// ([ProducerOptions.MaxBytesInFlight]); if the context ends before that, nothing is appended.
//
// The records of one call get consecutive offsets. Records of several calls may be combined into one batch.
//
// All errors have EffectNone: there is no record, a limit is exceeded, or the producer has failed or was closed.
func (p *Producer) Append(ctx context.Context, records ...Record) (*Ticket, error) {
	return p.checkAndSubmit(ctx, records, false)
}

// AppendBatch accepts a batch that is not combined with other records, so that it gets the next sequence for itself.
//
// With this method, a program can copy an input exactly once, even if it crashes and runs again. It has to divide the
// input into the same batches each time, and to append them under the same producer id from sequence 0. For a batch
// that the log already has, the ticket returns one of these:
//   - the original offsets, with [Appended.Deduplicated], if it is among the last 64 batches
//   - the error [ErrSequenceStale] with EffectApplied, if it is older; the producer continues, and
//     [Error.NextSequence] is the first sequence that the log does not have
func (p *Producer) AppendBatch(ctx context.Context, records ...Record) (*Ticket, error) {
	return p.checkAndSubmit(ctx, records, true)
}

func (p *Producer) checkAndSubmit(ctx context.Context, records []Record, exact bool) (*Ticket, error) {
	bytes, err := encodedSize(records)
	if err != nil {
		return nil, err
	}
	ticket, err := p.submit(ctx, records, submission{bytes, exact})
	if err != nil {
		return nil, err
	}
	return ticket, nil
}

func (p *Producer) submit(ctx context.Context, records []Record, submission submission) (*Ticket, *Error) {
	// A batch that is larger than the whole limit may be in flight alone.
	cost := int64(min(submission.bytes+overheadBytes, p.maxBytes))
	if p.failure.Load() != nil || ctx.Err() != nil || !p.bytes.TryAcquire(cost) {
		if err := p.unusable(); err != nil {
			return nil, err
		}
		if p.bytes.Acquire(ctx, cost) != nil {
			return nil, explained(ctx, newError(ErrResourceExhausted, "too many bytes are waiting to be appended"),
				p.reason.Load())
		}
	}
	ticket := p.queue.add(p, records, submission, cost)
	if ticket == nil {
		p.bytes.Release(cost)
		return nil, p.unusable()
	}
	return ticket, nil
}

// Why no append is accepted. nil if they are.
func (p *Producer) unusable() *Error {
	// Read first, because a producer that fails sets its failure before it closes the queue.
	closed := p.queue.backlog().closed
	if failure := p.failure.Load(); failure != nil {
		return failure.toSecondary(EffectNone)
	}
	if closed {
		return newError(ErrClosed, "the producer was closed")
	}
	return nil
}

// Err returns why the producer has failed, or nil.
func (p *Producer) Err() error {
	if failure := p.failure.Load(); failure != nil {
		return failure
	}
	return nil
}

// Flush waits until all earlier appends are answered. It returns why the producer has failed, if it has; the tickets
// have the result of each append.
func (p *Producer) Flush(ctx context.Context) error {
	if last := p.queue.backlog().last; last != nil {
		if err := last.wait(ctx); err != nil {
			return err
		}
	}
	return p.Err()
}

// Close waits until all earlier appends are answered, and closes the producer. It returns why the producer has failed,
// if it has. If the context ends before that, the appends are still delivered in the background.
//
// The log then forgets the producer, unless you have chosen its id: in that case, call [Client.EndProducer] when
// nothing will be repeated.
func (p *Producer) Close(ctx context.Context) error {
	p.beginToClose()
	select {
	case <-p.ended:
		return p.Err()
	case <-ctx.Done():
		return explained(ctx, newError(ErrDeadline, "").withEffect(EffectUnknown), p.reason.Load())
	}
}

// Accepts no more appends. The others are still delivered.
func (p *Producer) beginToClose() { p.queue.close() }
