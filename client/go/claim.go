package quorate

import (
	"slices"
	"time"
)

// Maximum number of spans in one acknowledgement.
const maxSpans = 200

// The records that a consumer holds under one claim. The keeper's lock guards all mutable fields.
type claim struct {
	number uint64
	// Of the log. Numbers of claims begin again in a log that is created again.
	incarnation uint64
	ordered     bool
	// From 0 to 1. Each different delay costs a request, so the records of a claim share their jitter.
	jitter float64
	// What is neither acknowledged nor given back, in order.
	held []Offsets
	// The caller has not tried the records from here on.
	untriedFrom uint64
	// What the caller has reported and the cluster does not know yet.
	done  []Offsets
	back  []givenBack
	state []byte
	// What is being sent. It stays the same until it is answered, so that repeating it is harmless.
	sending *outgoing
	renewed time.Time
	// No more of its records are delivered, and acknowledging them has no effect. err is the reason, unless the caller
	// gave the records back itself.
	over bool
	err  *Error
	// The reason instead of err if a time limit has ended an ordered cursor's claim, which still has to send that.
	timedOut *Error

	// When the program got the first records. Zero if the keeper would never take any back.
	firstDelivery time.Time
	// The records below this offset have been read for deliveries.
	reservedTo uint64
	// The deliveries that may still have unsettled records.
	handouts []*handout
	// What the keeper has given back in place of the program, and how many of these records were not begun.
	takenBack []Offsets
	unused    int
}

type givenBack struct {
	Offsets
	delay time.Duration
	// The claim does not count as a delivery of these records.
	untried bool
}

// An acknowledgement, and whether the records that it gives back are untried.
type outgoing struct {
	Acknowledgement
	untried bool
}

// The offset after everything, for claims without an end.
const endless = ^uint64(0)

// Takes what is held between two offsets out of it, and returns that. The rest was acknowledged or given back before.
func (c *claim) settle(span Offsets) []Offsets {
	if c.ordered {
		// An acknowledgement includes everything before it.
		span.From = 0
	}
	return c.cut(span)
}

// Takes exactly these offsets out of what is held.
func (c *claim) cut(span Offsets) []Offsets {
	var taken, left []Offsets
	for _, held := range c.held {
		from, to := max(held.From, span.From), min(held.To, span.To)
		if from >= to {
			left = append(left, held)
			continue
		}
		taken = append(taken, Offsets{from, to})
		if held.From < from {
			left = append(left, Offsets{held.From, from})
		}
		if to < held.To {
			left = append(left, Offsets{to, held.To})
		}
	}
	c.held = left
	return taken
}

// Drops the records of a lost claim, and everything that was not sent yet.
func (c *claim) end(reason *Error) {
	c.held, c.done, c.back, c.sending, c.over, c.err = nil, nil, nil, nil, true, reason
}

// Whether the record is neither acknowledged nor given back.
func (c *claim) holds(offset uint64) bool {
	return slices.ContainsFunc(c.held, func(held Offsets) bool { return held.From <= offset && offset < held.To })
}

// Whether one of the spans has an offset in common with the other span.
func overlaps(spans []Offsets, other Offsets) bool {
	return slices.ContainsFunc(spans, func(span Offsets) bool {
		return max(span.From, other.From) < min(span.To, other.To)
	})
}

// Adds a span, which usually continues the last one.
func join(spans []Offsets, span Offsets) []Offsets {
	if last := len(spans) - 1; last >= 0 && spans[last].To == span.From {
		spans[last].To = span.To
		return spans
	}
	return append(spans, span)
}

// Builds the next acknowledgement from what the caller has reported.
func (c *claim) take() *outgoing {
	next := &outgoing{Acknowledgement: Acknowledgement{Claim: c.number, Incarnation: c.incarnation}}
	count := min(len(c.done), maxSpans)
	next.Done, c.done = c.done[:count:count], c.done[count:]
	if len(c.done) > 0 {
		return next
	}
	next.State, c.state = c.state, nil
	if len(c.back) > 0 {
		next.Delay, next.untried = c.back[0].delay, c.back[0].untried
	}
	isAlike := func(back givenBack) bool { return back.delay == next.Delay && back.untried == next.untried }
	for len(c.back) > 0 && len(next.Back) < maxSpans && isAlike(c.back[0]) {
		next.Back = append(next.Back, c.back[0].Offsets)
		c.back = c.back[1:]
	}
	return next
}
