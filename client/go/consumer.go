package quorate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// ConsumeOptions say how to work on a log. The zero value is an ordered cursor: one worker at a time gets everything in
// order, and others take over when it stops.
type ConsumeOptions struct {
	// Shared: many workers divide the records among them.
	Shared bool
	// Start is where a new cursor begins. Default: at the oldest record.
	Start CursorPlace
	// Worker is this worker's name in `quorate cursor show`. At most 64 bytes.
	Worker string
	// Lease is how long the cluster waits for a silent worker before others may take over. Default: 30 s.
	Lease time.Duration
	// MaxRecords is how many records of a shared cursor this worker claims at a time. By default, the number starts at
	// 1 and adapts, up to 1000, so that a claim takes about half a second of work.
	MaxRecords int
	// DeadLetterLog gets each record that was delivered MaxDeliveries times and never acknowledged. The record is
	// acknowledged in the same step, so both logs must be in one group: see [Client.AppendMulti].
	// If MaxDeliveries is at least 2, a record is alone in its last delivery, so it can't fail because of another one.
	DeadLetterLog string
	MaxDeliveries int
	// OnDeadLetter is called from [Consumer.Next] and [Delivery.Fail] with each record that this worker has moved.
	OnDeadLetter func(DeadLetter)
	// OnOutage is called with an error when the worker's calls have been failing for two seconds, and with nil when they
	// work again. The worker keeps retrying in between. The function runs on any goroutine, one call at a time, and must
	// not wait for the consumer.
	OnOutage func(error)
	// OnMissed is called from [Client.Consume] and [Consumer.Next] with records that were trimmed, explicitly or by
	// retention, before they were acknowledged.
	OnMissed func(Missed)
}

func (o *ConsumeOptions) complete() *Error {
	if o.DeadLetterLog == "" && o.MaxDeliveries != 0 {
		return newError(ErrInvalid, "MaxDeliveries needs a DeadLetterLog")
	}
	if o.Lease <= 0 {
		o.Lease = 30 * time.Second
	}
	return nil
}

// Consumer works on the records of a log and tracks the progress in a named cursor. It renews its lease and
// acknowledges in the background.
//
// Once it is open, it waits out outages of any length: [Options.Timeout] does not apply to [Consumer.Next],
// [Consumer.Flush], [Delivery.Append] and [Delivery.Fail]. They retry until their context ends or the consumer is closed.
//
// All methods may be called from several goroutines.
type Consumer struct {
	client *Client
	// The same client, for calls that wait out outages.
	persistent  *Client
	log, cursor string
	options     ConsumeOptions
	jobs        JobOptions
	keeper      *keeper
	deadLetters atomic.Uint64
	// The number of the partition, if this consumer is part of a [TopicConsumer].
	partition *int
	turns     turns

	// Ends when the consumer is closed.
	root context.Context
	stop context.CancelFunc
	// Closed when everything is given back. failure is written before that.
	ended   chan struct{}
	failure *Error

	// Held while records are being fetched. Guards the following fields.
	turn chan struct{}
	// Names the next claim, so that it can be asked for again.
	attempt [16]byte
	// The last answer is missing, so the cluster may have handed out records.
	asked bool
	// The first claim was answered. Only that claim may create the cursor.
	opened bool
	// The program knows that the cursor is full, and no new records have been claimed since.
	isFull bool
	size   claimSize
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

type idleProducer struct {
	id   ProducerID
	next uint64
	used time.Time
}

// Consume works on the records of a log and tracks the progress in a named cursor. The cursor is created if
// there is none. Every record is delivered until it is acknowledged, so it may arrive twice if a worker dies. To
// have results appended exactly once, use [Delivery.Append].
//
//	consumer, err := client.Consume(ctx, "orders", "billing", quorate.ConsumeOptions{Worker: "billing-1"})
//	…
//	defer consumer.Close(context.Background())
//	for {
//		delivery, err := consumer.Next(ctx)
//		…
//		for _, record := range delivery.All() { … }
//		delivery.Done()
//	}
//
// It returns when the cursor exists; the first records may come later. The context is for the start only. It fails with
// [ErrInvalid] if the cursor has the other mode. If [ConsumeOptions.DeadLetterLog] can't accept records, it fails
// before it creates or claims anything.
func (c *Client) Consume(ctx context.Context, log, cursor string, options ConsumeOptions) (*Consumer, error) {
	return c.ConsumeWith(ctx, log, cursor, options, JobOptions{})
}

// ConsumeWith is [Client.Consume] with settings for retries and time limits.
func (c *Client) ConsumeWith(
	ctx context.Context, log, cursor string, options ConsumeOptions, jobs JobOptions,
) (*Consumer, error) {
	if err := jobs.check(); err != nil {
		return nil, err
	}
	if err := c.awaitWriter(ctx, log); err != nil {
		return nil, err
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	if err := options.complete(); err != nil {
		return nil, err
	}
	if options.DeadLetterLog != "" {
		if err := c.checkDeadLetterLog(ctx, options, Acknowledgement{Log: log, Cursor: cursor}); err != nil {
			return nil, unusableDeadLetterLog(options.DeadLetterLog, err)
		}
	}
	consumer := c.newConsumer(log, cursor, options, jobs)
	if _, err := consumer.claim(ctx, c); err != nil {
		consumer.stop()
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		consumer.stop()
		return nil, closedError()
	}
	c.consumers[consumer] = struct{}{}
	c.tasks.Go(consumer.run)
	return consumer, nil
}

func (c *Client) newConsumer(log, cursor string, options ConsumeOptions, jobs JobOptions) *Consumer {
	root, stop := context.WithCancel(c.root)
	persistent := &Client{core: c.core, route: c.route, outage: &outage{report: options.OnOutage}, asLogs: true}
	return &Consumer{
		client:     c,
		persistent: persistent,
		log:        log,
		cursor:     cursor,
		options:    options,
		jobs:       jobs,
		keeper:     newKeeper(persistent, log, cursor, options.Lease, jobs),
		root:       root,
		stop:       stop,
		ended:      make(chan struct{}),
		turn:       make(chan struct{}, 1),
		attempt:    NewProducerID(),
		size:       newClaimSize(),
		missed:     missedRecords{report: options.OnMissed},
		idle:       map[string][]idleProducer{},
	}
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
		_, _ = c.claim(ctx, c.client)
	}
	c.failure = c.keeper.release(ctx)
	c.persistent.outage.close()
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

// Close acknowledges what is done and gives back the rest, so that others can take over at once. If the context ends
// before that, it continues in the background. Records that [Consumer.Next] has not returned don't count as delivered.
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

// DeadLetters returns how many records this worker has moved to the dead-letter log.
func (c *Consumer) DeadLetters() uint64 { return c.deadLetters.Load() }

// State returns the state that any worker last stored with [Delivery.SetState].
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

// Next waits for the next records. [ErrClosed] is final, and so is [ErrCursorNotFound], which means that the cursor was
// deleted. After other errors, you can call it again:
//   - [ErrClaimLost] if others have taken over, because this worker was silent for longer than its lease. What was not
//     acknowledged is delivered again, to them or to this worker. [Delivery.Err] tells which deliveries that concerns.
//     An ordered cursor's claim is also lost when a record exceeds [JobOptions.Timeout].
//   - [ErrLogNotFound] or [ErrLogRecreated] if the log was deleted
//   - any error of a move to the dead-letter log. The next call tries to move the record again.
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
			// A topic's worker hands out the parts of this delivery later.
			if c.partition == nil {
				c.keeper.handOut(delivery)
			}
			if c.work.began.IsZero() {
				c.work.began = time.Now()
			}
			return delivery, nil
		case err != nil && c.root.Err() == nil:
			return nil, err
		case ctx.Err() != nil:
			return nil, ended(ctx, EffectNone, "no records came in time")
		}
	}
	return nil, consumerClosed()
}

func consumerClosed() *Error { return newError(ErrClosed, "the consumer was closed") }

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
