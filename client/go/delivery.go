package quorate

import (
	"context"
	"iter"
	"slices"
	"time"
)

// Delivery holds records to work on, from [Consumer.Next]. Iterate over them with [Delivery.All], and report the
// outcome with [Delivery.Done], [Delivery.Append] or [Delivery.GiveBack]. [Delivery.Retry], [Delivery.Fail] and
// [Delivery.Reject] report one failed record, and [Delivery.Part] splits the delivery.
//
// Different deliveries may be used from different goroutines, in any order. But with an ordered cursor, each
// acknowledgement includes all records before it.
type Delivery struct {
	// Records are in order and without gaps.
	Records []ReadRecord
	// Deliveries says how often the first one was delivered, including this time.
	Deliveries int

	consumer *Consumer
	claim    *claim
	state    []byte
	// Shared by all parts. It may be nil.
	handout *handout
	// The offsets that have failed or were postponed. All parts share the map, and the consumer's lock guards it.
	failed map[uint64]bool
}

// All returns the records with their indexes in Records. It stops before the next record once the claim is known to be
// lost, for example because another worker took over, or the cursor was moved or deleted. [Delivery.Err] has the reason.
//
// On a shared cursor, the loop also ends once the claim has taken a second, and idle workers get the rest. That applies
// only to a program that acknowledges each record within the loop, as a [Delivery.Part]. Records that have exceeded
// [JobOptions.Timeout] are left out.
func (d *Delivery) All() iter.Seq2[int, ReadRecord] {
	return func(yield func(int, ReadRecord) bool) {
		keeper := d.consumer.keeper
		if keeper.beginLoop(d.handout) {
			defer keeper.endLoop(d.handout)
		}
		for at, record := range d.Records {
			if d.Err() != nil || keeper.beginRecord(d, record.Offset) && !yield(at, record) {
				return
			}
		}
	}
}

// Log returns the name of the log that has the records.
func (d *Delivery) Log() string { return d.consumer.log }

// Partition returns the partition that has the records. It is 0 unless they come from [TopicConsumer.Next].
func (d *Delivery) Partition() int {
	if d.consumer.partition == nil {
		return 0
	}
	return *d.consumer.partition
}

// State returns what was last stored with [Delivery.SetState]. Each partition of a topic has its own.
func (d *Delivery) State() []byte { return d.consumer.State() }

// Attempts returns how often the record at this offset was delivered, including this time, or 0 if it is not in the
// delivery. An ordered cursor counts only for the first record of a delivery; the later ones have 1.
func (d *Delivery) Attempts(offset uint64) int {
	if one := d.only(offset); one != nil {
		return one.Deliveries
	}
	return 0
}

// The part with just this record. nil if it is not in the delivery.
func (d *Delivery) only(offset uint64) *Delivery {
	all := d.offsets()
	if offset < all.From || offset >= all.To {
		return nil
	}
	at := int(offset - all.From)
	return d.part(at, at+1)
}

// What an append acknowledges: the records that have not failed.
func (d *Delivery) succeeded() []Offsets {
	d.consumer.mu.Lock()
	defer d.consumer.mu.Unlock()
	var spans []Offsets
	for _, record := range d.Records {
		switch {
		case !d.failed[record.Offset]:
			spans = join(spans, Offsets{record.Offset, record.Offset + 1})
		case d.claim.ordered:
			// Moving it has acknowledged the earlier ones.
			spans = nil
		}
	}
	return spans
}

// Leaves these records out of a later append's acknowledgement.
func (d *Delivery) leaveOut() {
	d.consumer.mu.Lock()
	defer d.consumer.mu.Unlock()
	for _, record := range d.Records {
		d.failed[record.Offset] = true
	}
}

// Part returns the records from number from (the first is 0) to before number to, as a delivery of their own.
func (d *Delivery) Part(from, to int) *Delivery {
	part := d.part(from, to)
	if d.handout != nil {
		d.consumer.keeper.beginBelow(d.handout, part.offsets().To)
	}
	return part
}

func (d *Delivery) part(from, to int) *Delivery {
	part := *d
	part.Records, part.state = d.Records[from:to:to], nil
	if from > 0 && d.claim.ordered {
		part.Deliveries = 1
	}
	return &part
}

func (d *Delivery) offsets() Offsets {
	if len(d.Records) == 0 {
		return Offsets{}
	}
	return Offsets{d.Records[0].Offset, d.Records[len(d.Records)-1].Offset + 1}
}

// Done acknowledges the records. That is sent within a moment, in the background; [Consumer.Flush] waits for it.
func (d *Delivery) Done() {
	if len(d.Records) == 0 {
		return
	}
	if d.state != nil {
		d.consumer.setState(d.state)
	}
	d.consumer.keeper.acknowledging(d)
	d.consumer.keeper.done(d.claim, d.offsets(), d.state)
}

// GiveBack returns the records, to be delivered again after a delay. With an ordered cursor, that ends the claim:
// everything that is not acknowledged is delivered again, to the next worker that claims it.
//
// A delay above [MaxDelay] is shortened to that.
func (d *Delivery) GiveBack(delay time.Duration) {
	if len(d.Records) > 0 {
		d.consumer.keeper.giveBack(d.claim, givenBack{Offsets: d.offsets(), delay: min(delay, MaxDelay)})
	}
}

// Untried declares that the worker has not tried what is left of its newest delivery, so that [Consumer.Close] does not
// count it as delivered.
func (d *Delivery) Untried() {
	if len(d.Records) > 0 {
		d.consumer.keeper.untriedFrom(d.claim, d.offsets().From)
	}
}

// SetState stores state with the cursor for the next worker ([Consumer.State]), for example a position in another
// source. It is stored in the same step as the acknowledgement of this delivery, by [Delivery.Done] or
// [Delivery.Append]. It fails with [ErrInvalid] if it is longer than [MaxCursorStateBytes].
func (d *Delivery) SetState(state []byte) error {
	if err := withinBytes("a state", len(state), "MAX_CURSOR_STATE_BYTES", MaxCursorStateBytes); err != nil {
		return err
	}
	// An empty one is a state, too.
	d.state = append([]byte{}, state...)
	return nil
}

// Err returns nil while the worker has the claim on these records, as far as it knows. Otherwise it returns why the
// claim was lost: [ErrClaimLost] if another worker took over or the cursor was moved, [ErrCursorNotFound] if the cursor
// was deleted, or [ErrClosed]. Stop working on the records then; acknowledging them has no effect.
func (d *Delivery) Err() error {
	if err := d.consumer.keeper.reason(d.claim); err != nil {
		return err
	}
	return nil
}

// Append appends results and acknowledges the delivery in one atomic step: exactly once. If others have taken over,
// nothing is appended. All logs must be in one group; see [Client.AppendMulti]. The parts must have no producer, because
// the consumer has its own. Records that have failed ([Delivery.Fail]) or were postponed are not acknowledged.
//
// It fails with [ErrClaimLost] if others have taken over, or if one of the records has exceeded its time limit or was
// left out by [Delivery.All]. After an error with EffectUnknown, call it again: it fails with [ErrAlreadyAcknowledged]
// or [ErrClaimLost] if the first call took effect.
func (d *Delivery) Append(ctx context.Context, parts ...AppendPart) ([]Appended, error) {
	d.consumer.keeper.acknowledging(d)
	unpin, err := d.consumer.keeper.pin(d)
	if err != nil {
		return nil, err
	}
	defer unpin()
	appended, err := d.append(ctx, parts, "")
	if err != nil {
		return nil, err
	}
	return appended, nil
}

// With a deadLetterLog, the cursor counts the records as dead letters.
func (d *Delivery) append(ctx context.Context, parts []AppendPart, deadLetterLog string) ([]Appended, *Error) {
	appended, err := d.tryAppend(ctx, parts, deadLetterLog)
	if err == nil || err.Kind != ErrProducerUnknown {
		return appended, err
	}
	// A log forgets a producer after a quiet day.
	d.consumer.mu.Lock()
	for _, part := range parts {
		delete(d.consumer.idle, part.Log)
	}
	d.consumer.mu.Unlock()
	// If an earlier copy was appended, the acknowledgement is refused, and the results with it.
	if appended, err = d.tryAppend(ctx, parts, deadLetterLog); err != nil {
		return nil, err.afterUnknown(true, false)
	}
	return appended, nil
}

func (d *Delivery) tryAppend(ctx context.Context, parts []AppendPart, deadLetterLog string) ([]Appended, *Error) {
	c := d.consumer
	if len(d.Records) == 0 {
		return nil, newError(ErrInvalid, "there are no records to acknowledge")
	}
	if err := c.keeper.reason(d.claim); err != nil {
		return nil, err
	}
	parts = slices.Clone(parts)
	for _, part := range parts {
		if part.Options.Producer != (ProducerID{}) || part.Options.Sequence != 0 {
			return nil, newError(ErrInvalid, "the consumer has a producer of its own for log %q", part.Log)
		}
	}
	if err := c.keeper.flushStates(ctx); err != nil {
		unsent := *err
		unsent.Effect = EffectNone
		return nil, &unsent
	}
	producers := make([]idleProducer, len(parts))
	for at := range parts {
		producers[at] = c.takeProducer(parts[at].Log)
		parts[at].Options.Producer, parts[at].Options.Sequence = producers[at].id, producers[at].next
	}
	client := *c.persistent
	// The program's own appends mean by a topic's name what its client does.
	client.asLogs = c.client.asLogs || deadLetterLog != ""
	appended, err := client.appendStep(ctx, []Acknowledgement{{
		Log: c.log, Cursor: c.cursor, Claim: d.claim.number, Incarnation: d.claim.incarnation,
		Done: d.succeeded(), Lease: c.options.Lease, State: d.state, DeadLetterLog: deadLetterLog,
	}}, parts, nil)
	for at, producer := range producers {
		switch {
		case err == nil:
			if !parts[at].onlyChecks() {
				producer.next++
			}
			producer.used = time.Now()
			c.returnProducer(parts[at].Log, producer)
		case err.Effect == EffectNone && producer.next > 0:
			c.returnProducer(parts[at].Log, producer)
		}
		// Otherwise it may still take effect, under the sequence that it has.
	}
	switch {
	case err == nil:
		if d.state != nil {
			c.setState(d.state)
		}
		c.keeper.settled(d.claim, d.offsets())
	case err.Effect == EffectApplied:
		c.keeper.settled(d.claim, d.offsets())
	case err.Kind == ErrClaimLost, err.Kind == ErrCursorNotFound, err.Kind == ErrLogRecreated && err.Effect == EffectNone:
		c.keeper.lose(d.claim, err, true)
	}
	return appended, err
}

// A producer that nobody uses, or a new one.
func (c *Consumer) takeProducer(log string) idleProducer {
	c.mu.Lock()
	defer c.mu.Unlock()
	idle := c.idle[log]
	for len(idle) > 0 {
		last := idle[len(idle)-1]
		idle = idle[:len(idle)-1]
		c.idle[log] = idle
		// The log may have forgotten an old one.
		if surelyPassed(last.used, time.Now()) < maxAge {
			return last
		}
	}
	return idleProducer{id: NewProducerID()}
}

func (c *Consumer) returnProducer(log string, producer idleProducer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle != nil {
		c.idle[log] = append(c.idle[log], producer)
	}
}
