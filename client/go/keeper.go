package quorate

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Acknowledgements that come within this time travel together.
const gatherAcknowledgements = 50 * time.Millisecond

// Acknowledges in the background for a consumer, and renews its leases.
type keeper struct {
	client      *Client
	log, cursor string
	lease       time.Duration
	jobs        JobOptions
	// Held while sending: one acknowledgement at a time, so that none overtakes another.
	sending chan struct{}
	// Tells run that there is something to send.
	wake chan struct{}
	// Tells waitUntilSettled that a claim may hold fewer records.
	settling chan struct{}

	mu sync.Mutex
	// Claims that still have something to send, oldest first.
	claims []*claim
	// Why a claim was lost, until the caller knows it.
	lost *Error
	// Set permanently once the cursor is known to be deleted.
	deleted *Error
	// Wakes the caller that waits for records.
	interrupt context.CancelFunc
	// The next check for slow work. nil: there is nothing to check.
	nextCheck *time.Timer
	// The program acknowledges single records within its loop over a delivery.
	isOneByOne bool
}

func newKeeper(client *Client, log, cursor string, lease time.Duration, jobs JobOptions) *keeper {
	return &keeper{
		client: client, log: log, cursor: cursor, lease: lease, jobs: jobs,
		sending: make(chan struct{}, 1), wake: make(chan struct{}, 1), settling: make(chan struct{}, 1),
		interrupt: func() {},
	}
}

// Remembers a new claim.
func (k *keeper) begin(claimed claimAnswer) *claim {
	claim := &claim{number: claimed.Claim, incarnation: claimed.Incarnation, jitter: rand.Float64(), renewed: time.Now()}
	for _, handed := range claimed.Handed {
		span := Offsets{handed.From, handed.To}
		if span.To == 0 {
			claim.ordered, span.To = true, endless
		}
		claim.held = append(claim.held, span)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.claims = append(k.claims, claim)
	return claim
}

// Sets the first record of a claim that the caller has not tried.
func (k *keeper) untriedFrom(claim *claim, offset uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !claim.over {
		claim.untriedFrom = offset
	}
}

func (k *keeper) done(claim *claim, span Offsets, state []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if claim.over {
		return
	}
	taken := claim.settle(span)
	for _, span := range taken {
		claim.done = join(claim.done, span)
	}
	if len(taken) > 0 && state != nil {
		claim.state = state
	}
	k.wakeUp()
}

func (k *keeper) giveBack(claim *claim, back givenBack) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.putBack(claim, back)
}

// Gives records back, and returns those that the claim has lost by that. With the lock held.
func (k *keeper) putBack(claim *claim, back givenBack) []Offsets {
	if claim.over {
		return nil
	}
	defer k.wakeUp()
	if claim.ordered {
		// That ends the claim, so the next worker begins with the first record that is not acknowledged.
		claim.back, claim.over = append(claim.back, back), true
		k.interrupt()
		return claim.cut(Offsets{0, endless})
	}
	taken := claim.cut(back.Offsets)
	for _, span := range taken {
		claim.back = append(claim.back, givenBack{span, back.delay, back.untried})
	}
	return taken
}

// These records were trimmed before they were read. An ordered cursor counts what acknowledgements leave out. A shared
// one gets them back, and names them in the next claim.
func (k *keeper) gone(claim *claim, span Offsets) {
	if !claim.ordered {
		k.giveBack(claim, givenBack{Offsets: span})
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	claim.cut(span)
}

// These records need no acknowledgement: another call has made it.
func (k *keeper) settled(claim *claim, span Offsets) {
	k.mu.Lock()
	defer k.mu.Unlock()
	claim.settle(span)
	k.tidy()
}

func (k *keeper) wakeUp() {
	notify(k.wake)
	notify(k.settling)
}

func notify(waiter chan<- struct{}) {
	select {
	case waiter <- struct{}{}:
	default:
		// It is awake already.
	}
}

// Waits until a record is acknowledged, given back or lost, or the context ends. For one caller at a time.
func (k *keeper) waitUntilSettled(ctx context.Context, claim *claim, offset uint64) {
	for k.holds(claim, offset) {
		select {
		case <-k.settling:
		case <-ctx.Done():
			return
		}
	}
}

// Forgets claims that have nothing more to send. With the lock held.
func (k *keeper) tidy() {
	open := k.claims[:0]
	for _, claim := range k.claims {
		if len(claim.held)+len(claim.done)+len(claim.back) > 0 || claim.sending != nil {
			open = append(open, claim)
		}
	}
	clear(k.claims[len(open):])
	k.claims = open
	notify(k.settling)
}

// Another worker has taken over, or the claim has ended in another way. known: the caller has got the error already.
// If the cursor was deleted, all other claims end too.
func (k *keeper) lose(claim *claim, err *Error, known bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if claim.err != nil {
		return
	}
	claim.end(err)
	if err.Kind == ErrCursorNotFound {
		k.deleted = err.withEffect(EffectNone)
		for _, other := range k.claims {
			other.end(k.deleted)
		}
	}
	k.tidy()
	if !known {
		k.lost = err
	}
	k.interrupt()
}

// Calls interrupt when a claim ends from now on. Returns whether this one has ended already, and why a claim was lost
// if the caller does not know it. A deleted cursor is reported every time.
func (k *keeper) watch(claim *claim, interrupt context.CancelFunc) (over bool, lost *Error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.interrupt = interrupt
	lost, k.lost = k.lost, nil
	return claim.over, cmp.Or(k.deleted, lost)
}

// Why the caller should not go on with a claim. nil: it may.
func (k *keeper) reason(claim *claim) *Error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if claim.over && claim.err == nil {
		return cmp.Or(claim.timedOut, newError(ErrClaimLost, "these records were given back"))
	}
	return claim.err
}

func (k *keeper) holds(claim *claim, offset uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return claim.holds(offset)
}

// The next acknowledgement to send, if any.
func (k *keeper) next() (*claim, outgoing) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, claim := range k.claims {
		due := len(claim.done)+len(claim.back) > 0 || time.Since(claim.renewed) >= k.lease/3
		if claim.sending == nil && due {
			claim.sending = claim.take()
			claim.sending.Log, claim.sending.Cursor, claim.sending.Lease = k.log, k.cursor, k.lease
		}
		if claim.sending != nil {
			return claim, *claim.sending
		}
	}
	return nil, outgoing{}
}

// Sends all pending acknowledgements.
func (k *keeper) flush(ctx context.Context) *Error {
	select {
	case k.sending <- struct{}{}:
		defer func() { <-k.sending }()
	case <-ctx.Done():
		return ended(ctx, EffectUnknown, "an earlier acknowledgement is still on its way")
	}
	for {
		claim, next := k.next()
		if claim == nil {
			return nil
		}
		wire := next.toWire()
		wire.Untried = next.untried
		_, err := k.client.acknowledge(ctx, wire)
		switch {
		case err == nil:
			k.sent(claim)
		case err.Retryable || err.cause != nil:
			return err
		default:
			k.lose(claim, err, false)
			return err
		}
	}
}

// Stores the states that wait, so that none of them replaces a later one that is sent in another way.
func (k *keeper) flushStates(ctx context.Context) *Error {
	for k.hasState() {
		// After a refusal the claim has ended, and its worker is told. The states of others still wait.
		if err := k.flush(ctx); err == nil || err.Retryable || err.cause != nil {
			return err
		}
	}
	return nil
}

func (k *keeper) hasState() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.claims, func(claim *claim) bool {
		return claim.state != nil || claim.sending != nil && claim.sending.State != nil
	})
}

func (k *keeper) sent(claim *claim) {
	k.mu.Lock()
	defer k.mu.Unlock()
	claim.sending, claim.renewed = nil, time.Now()
	k.tidy()
}

// Sends pending acknowledgements until the context ends.
func (k *keeper) run(ctx context.Context) {
	// A claim is renewed when it is a third of its lease old, or by the turn after that.
	timer := time.NewTicker(max(k.lease/3, time.Millisecond))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
			if !k.client.sleep(ctx, gatherAcknowledgements) {
				return
			}
		case <-timer.C:
		}
		if k.flush(ctx) != nil {
			k.wakeUp()
		}
	}
}

// Sends pending acknowledgements, gives back what is left, and ends all claims. Returns the first error.
func (k *keeper) release(ctx context.Context) *Error {
	k.mu.Lock()
	failure := k.lost
	k.mu.Unlock()
	for {
		err := k.flush(ctx)
		if failure == nil {
			failure = err
		}
		if err == nil || err.Retryable || err.cause != nil || k.client.root.Err() != nil {
			break
		}
		// The next one is about another claim.
	}
	k.mu.Lock()
	left := k.claims
	k.claims = nil
	if k.nextCheck != nil {
		k.nextCheck.Stop()
	}
	for _, claim := range left {
		claim.over, claim.err = true, consumerClosed()
	}
	k.mu.Unlock()
	for _, claim := range left {
		release := Acknowledgement{
			Log: k.log, Cursor: k.cursor, Claim: claim.number, Incarnation: claim.incarnation, Release: true,
		}.toWire()
		release.UntriedFrom = &claim.untriedFrom
		_, err := k.client.acknowledge(ctx, release)
		if failure == nil && err != nil && err.Kind != ErrClaimLost {
			failure = err
		}
	}
	return failure
}
