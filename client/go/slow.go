package quorate

import (
	"slices"
	"time"
)

// The keeper takes back what a slow program holds: records that it has not begun, and those past their time limit.

const (
	// How long after a claim's first delivery its records stay with a program that has not begun them.
	keepUnbegun = 2 * claimTarget
	// The time between two checks while the program has records.
	checkSlowEvery = 50 * time.Millisecond
)

// Keeps records that were read for the next delivery. Returns false if they have been taken back.
func (k *keeper) reserve(claim *claim, span Offsets) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if overlaps(claim.takenBack, span) {
		return false
	}
	claim.reservedTo = span.To
	return true
}

// The number of a claim's records that were taken back untried.
func (k *keeper) unused(claim *claim) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return claim.unused
}

// With the lock held.
func (k *keeper) scheduleCheck() {
	if k.nextCheck == nil {
		k.nextCheck = time.AfterFunc(checkSlowEvery, k.checkSlowWork)
	}
}

func (k *keeper) checkSlowWork() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.nextCheck = nil
	for _, claim := range k.claims {
		claim.handouts = slices.DeleteFunc(claim.handouts, func(h *handout) bool {
			return !overlaps(claim.held, h.Offsets)
		})
		if k.jobs.Timeout > 0 {
			k.failOverdue(claim)
		}
		hasUnbegun := !claim.ordered && !claim.firstDelivery.IsZero() && len(claim.held) > 0
		if hasUnbegun && time.Since(claim.firstDelivery) >= keepUnbegun {
			k.returnUnbegun(claim)
		}
		if hasUnbegun || len(claim.handouts) > 0 {
			k.scheduleCheck()
		}
	}
}

func (k *keeper) returnUnbegun(claim *claim) {
	for _, h := range claim.handouts {
		// A program that acknowledges whole deliveries may rely on its loop reaching every element of Records. After a
		// timeout, it can't acknowledge this one as a whole anyway.
		if k.isOneByOne || h.hasTimedOut {
			k.takeBack(claim, givenBack{Offsets: Offsets{h.begunTo(), h.To}, untried: true})
		}
	}
	k.takeBack(claim, givenBack{Offsets: Offsets{claim.reservedTo, endless}, untried: true})
}

func (k *keeper) failOverdue(claim *claim) {
	for _, h := range claim.handouts {
		overdue := h.overdue(k.jobs.Timeout)
		if !overlaps(claim.held, overdue) {
			continue
		}
		h.hasTimedOut = true
		attempts := h.deliveries
		if claim.ordered {
			if first := claim.held[0].From; first > overdue.From {
				overdue.From, attempts = first, 1
			}
			claim.timedOut = newError(ErrClaimLost, "the record at offset %d has exceeded its time limit of %v",
				overdue.From, k.jobs.Timeout)
			k.lost = claim.timedOut
		}
		k.takeBack(claim, givenBack{Offsets: overdue, delay: k.jobs.RetryDelay.after(attempts, claim.jitter)})
	}
}

// Gives back records that the program has not settled. With the lock held.
func (k *keeper) takeBack(claim *claim, back givenBack) {
	if !overlaps(claim.held, back.Offsets) {
		return
	}
	for _, span := range k.putBack(claim, back) {
		claim.takenBack = join(claim.takenBack, span)
		if back.untried && !claim.ordered {
			claim.unused += int(span.To - span.From)
		}
	}
}
