package quorate

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"
)

const (
	// Longest pause before a worker asks for records again. New ones end it.
	askAgain = 5 * time.Second
	// The same while another worker holds an ordered cursor. New records are no reason to ask then.
	askHolderAgain = time.Second
	// Records of an ordered cursor that are delivered one by one, starting with a record's last delivery. A crash
	// counts against the first unacknowledged record, but a later one may have caused it.
	suspects = 1000
)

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
	// Kept while the first record has its last attempt.
	turn turn
	// For the size of the next claim: the number of records in this one, and when the program got the first of them.
	records int
	began   time.Time
}

// A [Reader] or a [Tailer].
type batches interface {
	batch(ctx context.Context) ([]ReadRecord, error)
	Close()
}

func (c *Consumer) leaveWork() {
	if c.work != nil {
		c.closeSource()
		c.work.turn.endAfter(0)
	}
	c.work, c.stuck = nil, nil
}

func (c *Consumer) step(ctx context.Context) (*Delivery, *Error) {
	if c.stuck != nil {
		return c.moveStuck(ctx)
	}
	if c.work == nil {
		return nil, c.claimOrWait(ctx)
	}
	if len(c.work.handed) == 0 {
		if !c.work.began.IsZero() {
			c.size.finished(max(c.work.records-c.keeper.unused(c.work.claim), 1), time.Since(c.work.began))
		}
		c.work = nil
		return nil, nil
	}
	if c.work.handed[0].From < c.work.suspectsEnd {
		if flushed, err := c.flush(ctx); !flushed {
			return nil, err
		}
		if !c.work.began.IsZero() {
			c.work.turn.endAfter(0)
		}
	}
	records, failure := c.read(ctx)
	var err *Error
	if !errors.Is(failure, io.EOF) {
		err = asError(failure)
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
	delivery := &Delivery{
		Records: records, Deliveries: handed.Deliveries, consumer: c, claim: c.work.claim, failed: map[uint64]bool{},
	}
	if !c.keeper.reserve(delivery.claim, delivery.offsets()) {
		c.closeSource()
		c.work.handed = nil
		return nil, nil
	}
	handed.From = records[len(records)-1].Offset + 1
	if handed.To == 0 {
		// The cluster counts only for the first record of an ordered cursor.
		handed.Deliveries = 1
	}
	return c.unlessExhausted(delivery), nil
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
	turn := c.turns.take(ctx)
	claimed, err := c.claim(ctx, c.persistent)
	if c.work != nil && c.work.suspectsEnd > 0 {
		c.work.turn = turn
		turn.endAfter(c.options.Lease)
	} else {
		turn.endAfter(0)
	}
	switch {
	case err != nil && err.Kind == ErrCursorNotFound:
		c.keeper.lose(&claim{}, err, true)
		// The next step returns it, and so does every later one.
		return nil
	case err == nil && c.work == nil:
		c.size.foundNothing()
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
func (c *Consumer) claim(ctx context.Context, client *Client) (Claimed, *Error) {
	size := c.options.MaxRecords
	if size <= 0 {
		size = c.size.next
	}
	terms := workerTerms{maxDeliveries: c.options.MaxDeliveries}
	if c.partition != nil {
		// A limit tells the cluster that the dead-letter log must stay in this group, which would block splits.
		terms = workerTerms{ofTopic: true}
	}
	c.asked = true
	claimed, err := client.claim(ctx, c.log, c.cursor, ClaimOptions{
		Attempt:    c.attempt,
		Worker:     c.options.Worker,
		Lease:      c.options.Lease,
		MaxRecords: size,
		Create:     !c.opened,
		Shared:     c.options.Shared,
		Start:      c.options.Start,
	}, terms)
	c.asked = err != nil && err.Effect == EffectUnknown
	if err != nil {
		return Claimed{}, err
	}
	if len(claimed.Handed) > 0 && c.options.Shared == (claimed.Handed[0].To == 0) {
		return Claimed{}, c.rejectOtherMode(ctx, client, claimed.Claimed)
	}
	c.opened = true
	c.setState(claimed.State)
	c.missed.claimed(claimed.Missed)
	c.reportFull(claimed)
	if claimed.Claim != 0 {
		c.attempt = NewProducerID()
		c.work = &work{
			claim: c.keeper.begin(claimed), handed: claimed.Handed, incarnation: claimed.Incarnation,
			position: claimed.Position,
		}
		for _, handed := range claimed.Handed {
			if handed.To > 0 {
				c.work.records += int(handed.To - handed.From)
			}
			if handed.To == 0 && handed.Deliveries > 1 && handed.Deliveries == c.options.MaxDeliveries {
				c.work.suspectsEnd = handed.From + suspects
			}
		}
	}
	return claimed.Claimed, nil
}

// Tells the program that the cursor is full, once until it has handed out new records again.
func (c *Consumer) reportFull(claimed claimAnswer) {
	if claimed.isFull && !c.isFull && c.jobs.OnFull != nil {
		c.jobs.OnFull()
	}
	hasNewRecords := slices.ContainsFunc(claimed.Handed, func(handed Handed) bool { return handed.Deliveries == 1 })
	c.isFull = claimed.isFull || c.isFull && !hasNewRecords
}

// Returns a claim on a cursor that has replaced this worker's. Nodes compare modes only for claims that may create.
func (c *Consumer) rejectOtherMode(ctx context.Context, client *Client, claimed Claimed) *Error {
	if err := client.releaseUntried(ctx, c.log, c.cursor, claimed); err != nil {
		c.asked = true
		return err
	}
	return newError(ErrCursorNotFound, "cursor %q of log %q was deleted, and its successor has another mode",
		c.cursor, c.log)
}

// Passes over records that were trimmed after they were claimed.
func (c *Consumer) skip(handed *Handed, start uint64) {
	gone := Offsets{handed.From, start}
	if handed.To == 0 {
		// Nothing else reports them, because the next acknowledgement includes them.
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
			tailer, err := c.persistent.Tail(ctx, c.log, TailOptions{
				From: FromOffset(handed.From), Consistency: consistency, Incarnation: work.incarnation,
				Compacted: c.partition != nil, uncompacted: true,
			})
			if err != nil {
				return nil, err
			}
			work.source = tailer
		} else {
			reader, err := c.persistent.Read(ctx, c.log, ReadOptions{
				From: FromOffset(handed.From), To: handed.To, Consistency: consistency, Incarnation: work.incarnation,
				uncompacted: true,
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
	tailer, err := c.persistent.Tail(ctx, c.log, TailOptions{
		From: FromOffset(claimed.NextOffset), Incarnation: claimed.Incarnation, uncompacted: true,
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
