package quorate

import (
	"context"
	"slices"
	"time"
)

// Delivery are records to work on, from [Consumer.Next]. Say for each of them what has become of it: [Delivery.Done],
// [Delivery.GiveBack] or [Delivery.Append]. To say different things about them, divide it with [Delivery.Part].
//
// Different deliveries may be used from different goroutines, in any order. But with an ordered cursor, each
// acknowledgement includes all records before it.
type Delivery struct {
	// Records are in order and without gaps.
	Records []ReadRecord
	// Deliveries says how often the first one was handed out, this time included.
	Deliveries int

	consumer *Consumer
	claim    *claim
	state    []byte
}

// Part returns the records from number from (the first is 0) to before number to, as a delivery of their own.
func (d *Delivery) Part(from, to int) *Delivery {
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
	d.consumer.keeper.done(d.claim, d.offsets(), d.state)
}

// GiveBack returns the records, to be delivered again after a delay. With an ordered cursor, that ends the claim:
// everything that is not acknowledged is delivered again, to whoever claims it next.
func (d *Delivery) GiveBack(delay time.Duration) {
	if len(d.Records) > 0 {
		d.consumer.keeper.giveBack(d.claim, d.offsets(), delay)
	}
}

// Untried declares that the worker has not tried what is left of its newest delivery, so that [Consumer.Close] does not
// count it as delivered.
func (d *Delivery) Untried() {
	if len(d.Records) > 0 {
		d.consumer.keeper.untriedFrom(d.claim, d.offsets().From)
	}
}

// SetState leaves something with the cursor for whoever works on it next ([Consumer.State]), for example the place in
// another source. It is stored in the same step as the acknowledgement of this delivery, by [Delivery.Done] or
// [Delivery.Append]. It fails with [ErrInvalid] if it is longer than [MaxCursorStateBytes].
func (d *Delivery) SetState(state []byte) error {
	if err := within("a state of", len(state), "MAX_CURSOR_STATE_BYTES", MaxCursorStateBytes); err != nil {
		return err
	}
	// An empty one is a state, too.
	d.state = append([]byte{}, state...)
	return nil
}

// Err returns why this worker has these records no more: [ErrClaimLost] if others have taken over, or [ErrClosed]. Then
// there is no use in working on them, and nothing that is said about them has an effect. nil: it still has them, as far
// as it knows.
func (d *Delivery) Err() error {
	if err := d.consumer.keeper.reason(d.claim); err != nil {
		return err
	}
	return nil
}

// Append appends results and acknowledges the delivery in one atomic step: exactly once. If others have taken over,
// nothing is appended. All logs must be in one group; see [Client.AppendMulti]. The parts must have no producer, because
// the consumer has its own.
//
// It fails with [ErrClaimLost] if others have taken over. After an error with EffectUnknown, call it again: it fails
// with [ErrAlreadyAcknowledged] or [ErrClaimLost] if the first call took effect.
func (d *Delivery) Append(ctx context.Context, parts ...AppendPart) ([]Appended, error) {
	appended, err := d.append(ctx, parts)
	if err != nil {
		return nil, err
	}
	return appended, nil
}

func (d *Delivery) append(ctx context.Context, parts []AppendPart) ([]Appended, *Error) {
	appended, err := d.tryAppend(ctx, parts)
	if err == nil || err.Kind != ErrProducerUnknown {
		return appended, err
	}
	// A log with too many producers forgets them early.
	d.consumer.mu.Lock()
	for _, part := range parts {
		delete(d.consumer.idle, part.Log)
	}
	d.consumer.mu.Unlock()
	// If an earlier copy was appended, the acknowledgement is refused, and the results with it.
	if appended, err = d.tryAppend(ctx, parts); err != nil {
		return nil, err.afterUnknown(true, false)
	}
	return appended, nil
}

func (d *Delivery) tryAppend(ctx context.Context, parts []AppendPart) ([]Appended, *Error) {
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
	appended, err := c.client.appendStep(ctx, []Acknowledgement{{
		Log: c.log, Cursor: c.cursor, Claim: d.claim.number, Incarnation: d.claim.incarnation,
		Done: []Offsets{d.offsets()}, Lease: c.options.Lease, State: d.state,
	}}, parts, nil)
	for at, producer := range producers {
		switch {
		case err == nil:
			producer.next++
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
	case err.Kind == ErrAlreadyAcknowledged:
		c.keeper.settled(d.claim, d.offsets())
	case err.Kind == ErrClaimLost || err.Kind == ErrLogRecreated && err.Effect == EffectNone:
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
