package quorate

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"time"
)

const (
	// Longest pause before a worker asks for records again. New ones end it.
	askAgain = 5 * time.Second
	// The same while somebody else has an ordered cursor. New records are no reason to ask then.
	askHolderAgain = time.Second
	// Records of an ordered cursor that are delivered one by one, starting with a record's last delivery. A crash
	// counts against the first unacknowledged record, but a later one may have caused it.
	suspects = 1000
)

// ConsumeOptions say how to work on a log. The zero value is an ordered cursor: one worker at a time gets everything in
// order, and others take over when it stops.
type ConsumeOptions struct {
	// Shared: many workers get some records each.
	Shared bool
	// Start is where a new cursor begins. Default: at the oldest record.
	Start CursorPlace
	// Worker is what this worker is called in `quorate cursor show`. At most 64 bytes.
	Worker string
	// Lease is how long the cluster waits for a worker that says nothing, before others may take over. Default: 30 s.
	Lease time.Duration
	// MaxRecords is how many records of a shared cursor this worker gets at a time. Default: 1000.
	MaxRecords int
	// DeadLetterLog gets each record that was delivered MaxDeliveries times and never acknowledged. The record is
	// acknowledged in the same step, so both logs must be in one group: see [Client.AppendMulti].
	// If MaxDeliveries is at least 2, a record is alone in its last delivery, so it can't fail because of another one.
	DeadLetterLog string
	MaxDeliveries int
	// OnMissed is called from [Client.Consume] and [Consumer.Next] with records that went before anybody acknowledged
	// them, because of a trim or of the log's retention.
	OnMissed func(Missed)
}

// Consumer works on the records of a log and remembers the place, under the name of a cursor. It renews its lease and
// acknowledges in the background.
//
// All methods may be called from several goroutines.
type Consumer struct {
	client      *Client
	log, cursor string
	options     ConsumeOptions
	keeper      *keeper

	// Ends when the consumer is closed.
	root context.Context
	stop context.CancelFunc
	// Closed when everything is given back. failure is written before that.
	ended   chan struct{}
	failure *Error

	// Has an element while somebody gets records. That protects the next fields.
	turn chan struct{}
	// Names the next claim, so that it can be asked for again.
	attempt [16]byte
	// The last answer is missing, so the cluster may have handed out records.
	asked bool
	// nil: something has to be claimed first.
	work *work
	// Could not be moved to the dead-letter log yet.
	stuck  *Delivery
	missed missedRecords

	mu    sync.Mutex
	state []byte
	// For [Delivery.Append], by log: producers that are not in use.
	idle map[string][]idleProducer
}

// What was claimed and is not delivered yet.
type work struct {
	claim       *claim
	handed      []Handed
	incarnation uint64
	position    Position
	// Reads the first of handed. nil: it is not open.
	source batches
	// Read, and not delivered yet.
	unread []ReadRecord
	// Records below this offset are delivered one by one.
	suspectsEnd uint64
}

// A [Reader] or a [Tailer].
type batches interface {
	batch(ctx context.Context) ([]ReadRecord, error)
	Close()
}

type idleProducer struct {
	id   ProducerID
	next uint64
	used time.Time
}

// Consume works on the records of a log and remembers the place, under the name of a cursor. The cursor is created if
// there is none. Every record is delivered until somebody acknowledges it, so it may come twice if a worker dies. To
// have results appended exactly once, use [Delivery.Append].
//
//	consumer, err := client.Consume(ctx, "orders", "billing", quorate.ConsumeOptions{Worker: "billing-1"})
//	…
//	defer consumer.Close(context.Background())
//	for {
//		delivery, err := consumer.Next(ctx)
//		…
//		for _, record := range delivery.Records { … }
//		delivery.Done()
//	}
//
// It returns when the cursor exists; the first records may come later. The context is for the start only. It fails with
// [ErrInvalid] if the cursor has the other mode, and with [ErrUnsupported] while a node of the cluster runs an older
// release.
func (c *Client) Consume(ctx context.Context, log, cursor string, options ConsumeOptions) (*Consumer, error) {
	if (options.DeadLetterLog == "") != (options.MaxDeliveries == 0) || options.MaxDeliveries < 0 {
		return nil, newError(ErrInvalid, "DeadLetterLog and MaxDeliveries need each other")
	}
	if options.Lease <= 0 {
		options.Lease = 30 * time.Second
	}
	root, stop := context.WithCancel(c.root)
	consumer := &Consumer{
		client:  c,
		log:     log,
		cursor:  cursor,
		options: options,
		keeper:  newKeeper(c, log, cursor, options.Lease),
		root:    root,
		stop:    stop,
		ended:   make(chan struct{}),
		turn:    make(chan struct{}, 1),
		attempt: NewProducerID(),
		missed:  missedRecords{report: options.OnMissed},
		idle:    map[string][]idleProducer{},
	}
	if _, err := consumer.claim(ctx); err != nil {
		stop()
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		stop()
		return nil, closedError()
	}
	c.consumers[consumer] = struct{}{}
	c.tasks.Go(consumer.run)
	return consumer, nil
}

func (c *Consumer) run() {
	c.keeper.run(c.root)
	// After the last Next.
	c.turn <- struct{}{}
	c.leaveWork()
	ctx, cancel := context.WithTimeout(c.client.root, c.client.timeout)
	defer cancel()
	if c.asked {
		// The same claim again, to give it back. Otherwise others would have to wait for the end of its lease.
		_, _ = c.claim(ctx)
	}
	c.failure = c.keeper.release(ctx)
	c.mu.Lock()
	for log, producers := range c.idle {
		for _, producer := range producers {
			// A late copy would do no harm: it has an acknowledgement, which is refused the second time.
			c.client.endInBackground(log, producer.id, 0)
		}
	}
	c.idle = nil
	c.mu.Unlock()
	c.client.mu.Lock()
	delete(c.client.consumers, c)
	c.client.mu.Unlock()
	<-c.turn
	close(c.ended)
}

func (c *Consumer) beginToClose() { c.stop() }

// Close acknowledges what is done and gives back the rest, so that others can go on at once. If the context ends before
// that, it goes on in the background. Records that [Consumer.Next] has not returned don't count as delivered.
//
// If it fails, the last acknowledgements did not arrive, and the records are delivered again.
func (c *Consumer) Close(ctx context.Context) error {
	c.beginToClose()
	select {
	case <-c.ended:
		if c.failure != nil {
			return c.failure
		}
		return nil
	case <-ctx.Done():
		return ended(ctx, EffectUnknown, "the last acknowledgements are still on their way")
	}
}

// Flush waits until everything is acknowledged that was done before. It fails with [ErrClaimLost] if others have taken
// over: what was not acknowledged until then is theirs.
func (c *Consumer) Flush(ctx context.Context) error {
	if err := c.keeper.flush(ctx); err != nil {
		return err
	}
	return nil
}

// State returns what a worker has left with the cursor last ([Delivery.SetState]), also another one before this.
func (c *Consumer) State() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *Consumer) setState(state []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = state
}

// Next waits for the next records. No error is final, except [ErrClosed]; after the others, call it again:
//   - [ErrClaimLost] if others have taken over, because this worker was silent for longer than its lease. What was not
//     acknowledged is delivered again, to them or to this worker. [Delivery.Err] tells which deliveries that concerns.
//   - [ErrLogNotFound] or [ErrLogRecreated] if the log was deleted
//
// If the context ends, no record is lost.
func (c *Consumer) Next(ctx context.Context) (*Delivery, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, ended(ctx, EffectNone, "no records came in time")
	}
	for c.root.Err() == nil {
		delivery, err := c.next(ctx)
		switch {
		case delivery != nil:
			c.keeper.untriedFrom(delivery.claim, delivery.offsets().To)
			return delivery, nil
		case err != nil && c.root.Err() == nil:
			return nil, err
		case ctx.Err() != nil:
			return nil, ended(ctx, EffectNone, "no records came in time")
		}
	}
	return nil, newError(ErrClosed, "the consumer was closed")
}

// One step towards the next records. If it returns neither those nor an error, there is more to do.
func (c *Consumer) next(ctx context.Context) (*Delivery, *Error) {
	interruptible, interrupt := context.WithCancel(ctx)
	defer interrupt()
	defer context.AfterFunc(c.root, interrupt)()
	current := &claim{}
	if c.work != nil {
		current = c.work.claim
	}
	over, lost := c.keeper.watch(current, interrupt)
	if over {
		c.leaveWork()
	}
	if lost != nil || over {
		return nil, lost
	}
	delivery, err := c.step(interruptible)
	if err != nil && interruptible.Err() != nil && ctx.Err() == nil {
		// The next step finds out why.
		return nil, nil
	}
	return delivery, err
}

func (c *Consumer) leaveWork() {
	if c.work != nil && c.work.source != nil {
		c.work.source.Close()
	}
	c.work, c.stuck = nil, nil
}

func (c *Consumer) step(ctx context.Context) (*Delivery, *Error) {
	if delivery := c.stuck; delivery != nil {
		return c.bury(ctx, delivery)
	}
	if c.work == nil {
		return nil, c.claimOrWait(ctx)
	}
	if len(c.work.handed) == 0 {
		c.work = nil
		return nil, nil
	}
	if c.work.handed[0].From < c.work.suspectsEnd {
		if flushed, err := c.flush(ctx); !flushed {
			return nil, err
		}
	}
	records, failure := c.read(ctx)
	err := (*Error)(nil)
	if failure != nil && !errors.Is(failure, io.EOF) && !errors.As(failure, &err) {
		err = newError(ErrInternal, "%v", failure)
	}
	handed := &c.work.handed[0]
	switch {
	case err != nil && err.cause != nil:
		return nil, err
	case err != nil && err.Kind == ErrTrimmed && err.StartOffset != nil && *err.StartOffset > handed.From:
		c.closeSource()
		c.skip(handed, *err.StartOffset)
		return nil, nil
	case err != nil:
		c.closeSource()
		if err.Kind == ErrLogNotFound || err.Kind == ErrLogRecreated {
			c.keeper.lose(c.work.claim, err, true)
		}
		return nil, err
	case failure != nil:
		c.closeSource()
		c.work.handed = c.work.handed[1:]
		return nil, nil
	}
	if handed.From < c.work.suspectsEnd {
		records, c.work.unread = records[:1:1], records[1:]
	}
	delivery := &Delivery{Records: records, Deliveries: handed.Deliveries, consumer: c, claim: c.work.claim}
	handed.From = records[len(records)-1].Offset + 1
	if handed.To == 0 {
		// The cluster counts only for the first record of an ordered cursor.
		handed.Deliveries = 1
	}
	if c.options.MaxDeliveries > 0 && delivery.Deliveries > c.options.MaxDeliveries {
		c.stuck = delivery
		return nil, nil
	}
	return delivery, nil
}

// Reports whether everything is acknowledged. A lost claim is no error here, because the next step reports it.
func (c *Consumer) flush(ctx context.Context) (bool, *Error) {
	err := c.keeper.flush(ctx)
	if err != nil && (err.Retryable || err.cause != nil) {
		return false, err
	}
	return err == nil, nil
}

func (c *Consumer) claimOrWait(ctx context.Context) *Error {
	// What is done must not be handed out again.
	if flushed, err := c.flush(ctx); !flushed {
		return err
	}
	claimed, err := c.claim(ctx)
	if err == nil && c.work == nil {
		c.wait(ctx, claimed)
	}
	return err
}

func (c *Consumer) closeSource() {
	if c.work.source != nil {
		c.work.source.Close()
		c.work.source = nil
	}
}

// Claims records if there are any for this worker.
func (c *Consumer) claim(ctx context.Context) (Claimed, *Error) {
	c.asked = true
	claimed, err := c.client.claim(ctx, c.log, c.cursor, ClaimOptions{
		Attempt:    c.attempt,
		Worker:     c.options.Worker,
		Lease:      c.options.Lease,
		MaxRecords: c.options.MaxRecords,
		Create:     true,
		Shared:     c.options.Shared,
		Start:      c.options.Start,
	}, c.options.MaxDeliveries)
	c.asked = err != nil && err.Effect == EffectUnknown
	if err != nil {
		return claimed, err
	}
	c.setState(claimed.State)
	c.missed.claimed(claimed.Missed)
	if claimed.Claim != 0 {
		c.attempt = NewProducerID()
		c.work = &work{
			claim: c.keeper.begin(claimed), handed: claimed.Handed, incarnation: claimed.Incarnation,
			position: claimed.Position,
		}
		for _, handed := range claimed.Handed {
			if handed.To == 0 && handed.Deliveries > 1 && handed.Deliveries == c.options.MaxDeliveries {
				c.work.suspectsEnd = handed.From + suspects
			}
		}
	}
	return claimed, nil
}

// Passes over records that were trimmed after they were claimed.
func (c *Consumer) skip(handed *Handed, start uint64) {
	gone := Offsets{handed.From, start}
	if handed.To == 0 {
		// Nobody else will tell, because the next acknowledgement includes them.
		c.missed.skipped(gone)
		c.keeper.gone(c.work.claim, gone)
		handed.From, handed.Deliveries = start, 1
		return
	}
	gone.To = min(start, handed.To)
	c.keeper.gone(c.work.claim, gone)
	if handed.From = start; start >= handed.To {
		c.work.handed = c.work.handed[1:]
	}
}

// The next records of the first span that was handed out. The error io.EOF means that there are no more.
func (c *Consumer) read(ctx context.Context) ([]ReadRecord, error) {
	work := c.work
	if records := work.unread; len(records) > 0 {
		work.unread = nil
		return records, nil
	}
	if work.source == nil {
		handed := work.handed[0]
		consistency := Consistency{Level: Eventual, AtLeast: []Position{work.position}}
		if handed.To == 0 {
			tailer, err := c.client.Tail(ctx, c.log, TailOptions{
				From: FromOffset(handed.From), Consistency: consistency, Incarnation: work.incarnation,
				Patience: math.MaxInt64,
			})
			if err != nil {
				return nil, err
			}
			work.source = tailer
		} else {
			reader, err := c.client.Read(ctx, c.log, ReadOptions{
				From: FromOffset(handed.From), To: handed.To, Consistency: consistency, Incarnation: work.incarnation,
			})
			if err != nil {
				return nil, err
			}
			work.source = reader
		}
	}
	return work.source.batch(ctx)
}

// Waits until there may be something for this worker.
func (c *Consumer) wait(ctx context.Context, claimed Claimed) {
	pause := askAgain
	if claimed.RetryAfter > 0 {
		pause = min(pause, max(claimed.RetryAfter, 5*time.Millisecond))
	}
	if !c.options.Shared {
		c.client.sleep(ctx, min(pause, askHolderAgain))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	tailer, err := c.client.Tail(ctx, c.log, TailOptions{
		From: FromOffset(claimed.NextOffset), Incarnation: claimed.Incarnation,
		Consistency: Consistency{Level: Eventual, AtLeast: []Position{claimed.Position}},
	})
	if err == nil {
		defer tailer.Close()
		_, err = tailer.batch(ctx)
	}
	if err != nil {
		// Usually the time is up. Otherwise the claim will find out what is wrong.
		c.client.sleep(ctx, maxBackoff)
	}
}

// Moves the first record of a delivery to the dead-letter log. Returns the others, if there are any.
func (c *Consumer) bury(ctx context.Context, delivery *Delivery) (*Delivery, *Error) {
	_, err := delivery.Part(0, 1).append(ctx, []AppendPart{{
		Log: c.options.DeadLetterLog, Records: []Record{delivery.Records[0].Record},
	}})
	if err != nil && err.Kind != ErrAlreadyAcknowledged {
		return nil, err
	}
	c.stuck = nil
	if len(delivery.Records) == 1 {
		return nil, nil
	}
	return delivery.Part(1, len(delivery.Records)), nil
}
