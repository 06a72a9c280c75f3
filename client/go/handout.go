package quorate

import (
	"slices"
	"time"
)

// Which records of one delivery the program has begun, and when. The keeper's lock guards the mutable fields.
//
// A whole delivery counts as begun, except during the first loop over [Delivery.All]. A delivery has no handout if the
// keeper would never take anything back from it.
type handout struct {
	Offsets
	// As in [Delivery.Deliveries].
	deliveries int
	// Never empty. Both fields ascend.
	starts []start
	// The program has used the records in a way that a later loop says nothing about.
	isUsed    bool
	isLooping bool
	// One of the records has exceeded its time limit.
	hasTimedOut bool
	// Records whose results or dead letters are being appended. Their time limit is suspended.
	appending []Offsets
}

// The records below an offset had begun at this time.
type start struct {
	to uint64
	at time.Time
}

func (h *handout) begunTo() uint64 { return h.starts[len(h.starts)-1].to }

func (h *handout) beginBelow(end uint64) {
	h.isUsed = true
	if end = min(end, h.To); end > h.begunTo() {
		h.starts = append(h.starts, start{end, time.Now()})
	}
}

// The records that began at least this long ago.
func (h *handout) overdue(limit time.Duration) Offsets {
	span := Offsets{h.From, h.From}
	for _, start := range h.starts {
		if time.Since(start.at) < limit {
			break
		}
		span.To = start.to
	}
	for _, appending := range h.appending {
		span.To = min(span.To, appending.From)
	}
	return span
}

// Notes that the program gets this delivery.
func (k *keeper) handOut(delivery *Delivery) {
	claim, span := delivery.claim, delivery.offsets()
	k.untriedFrom(claim, span.To)
	if k.jobs.Timeout == 0 && claim.ordered {
		return
	}
	now := time.Now()
	delivery.handout = &handout{Offsets: span, deliveries: delivery.Deliveries, starts: []start{{span.To, now}}}
	k.mu.Lock()
	defer k.mu.Unlock()
	if claim.firstDelivery.IsZero() {
		claim.firstDelivery = now
	}
	claim.handouts = append(claim.handouts, delivery.handout)
	k.scheduleCheck()
}

// Notes that the program may be working on the records below this offset.
func (k *keeper) beginBelow(h *handout, end uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h.beginBelow(end)
}

// When the record at this offset began. If it had not, it begins now.
func (k *keeper) startOf(h *handout, offset uint64) time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	h.beginBelow(offset + 1)
	if at := slices.IndexFunc(h.starts, func(start start) bool { return start.to > offset }); at >= 0 {
		return h.starts[at].at
	}
	return time.Now()
}

// Notes that a loop begins with the first record. Returns false if the loop says nothing about the program's progress.
// Otherwise the caller must call endLoop.
func (k *keeper) beginLoop(h *handout) bool {
	if h == nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if h.isUsed {
		return false
	}
	h.isUsed, h.isLooping = true, true
	h.starts = []start{{h.From + 1, time.Now()}}
	return true
}

// After its loop, the program may work on the rest in another way.
func (k *keeper) endLoop(h *handout) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h.isLooping = false
	h.beginBelow(h.To)
}

// Begins one record of a delivery. Returns false if the keeper has taken it back.
func (k *keeper) beginRecord(d *Delivery, offset uint64) bool {
	if d.handout == nil {
		return true
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	d.handout.beginBelow(offset + 1)
	return !overlaps(d.claim.takenBack, Offsets{offset, offset + 1})
}

// Notes that the program acknowledges this delivery.
func (k *keeper) acknowledging(d *Delivery) {
	if d.handout != nil && len(d.Records) == 1 {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.isOneByOne = k.isOneByOne || d.handout.isLooping
	}
}

// Keeps the records of an append with this worker until unpin is called. It fails if the keeper has taken one of them
// back, because another worker may append its result too.
func (k *keeper) pin(d *Delivery) (unpin func(), _ *Error) {
	h, all := d.handout, d.offsets()
	if h == nil {
		return func() {}, nil
	}
	acknowledged := d.succeeded()
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.ContainsFunc(acknowledged, func(span Offsets) bool { return overlaps(d.claim.takenBack, span) }) {
		// The program drops all its results after this error, so nothing else would settle the other records.
		k.takeBack(d.claim, givenBack{Offsets: all, untried: true})
		k.isOneByOne = k.isOneByOne && len(d.Records) == 1
		return nil, newError(ErrClaimLost, "nothing was appended: some of these records took too long, "+
			"so all are delivered again")
	}
	h.beginBelow(all.To)
	h.appending = append(h.appending, all)
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		at := slices.Index(h.appending, all)
		h.appending = slices.Delete(h.appending, at, at+1)
	}, nil
}
