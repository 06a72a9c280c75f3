package quorate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"time"
)

// A lock is the claim of an ordered cursor on an empty log, and its token is a writer epoch of that log. All SDKs and
// `quorate lock` use this form, in all releases.
const (
	lockPrefix = "_locks/"
	lockCursor = "lock"
	// The pause between two attempts. An attempt on a taken lock is only a read.
	lockPause = 250 * time.Millisecond
	// How long a call that has failed tries to free the lock that it may have taken.
	cleanUpLockTimeout = time.Second
)

// LockOptions say how to take a lock. The zero value has the defaults.
type LockOptions struct {
	// Lease is how long the lock outlasts a holder that has gone silent: from 1 ms to 24 hours. Default: 30 s.
	Lease time.Duration
	// Holder is the name that waiters and `quorate cursor show` see. At most 64 bytes.
	Holder string

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// LockHolder describes the holder of a lock. What is not known is zero.
type LockHolder struct {
	// Name is its [LockOptions.Holder].
	Name string
	// Token is its [Lock.Token].
	Token uint64

	_ struct{}
}

// Lock waits for the lock with this name, until the context ends. Once the cluster has answered, it also waits out
// outages. The lock excludes the holders in all SDKs, and `quorate lock`. Locks are not reentrant, and waiters get them
// in no particular order.
//
//	lock, err := client.Lock(ctx, "migration", quorate.LockOptions{})
//	…
//	defer lock.Release()
//	return migrate(lock.Context(), lock.Token())
//
// [Lock.Context] is derived from ctx. To limit only the wait, use [Client.TryLock].
//
// It fails with [ErrInvalid] if the name or an option is not valid, and with [ErrNotAllowed] without the rule
// `create,read,fence:_locks/NAME`.
func (c *Client) Lock(ctx context.Context, name string, options LockOptions) (*Lock, error) {
	lock, _, err := c.TryLock(ctx, name, math.MaxInt64, options)
	return lock, err
}

// TryLock is like [Client.Lock], but it waits for another holder only this long. With 0, it tries once. If the lock is
// still taken, it returns a nil lock, the holder, and no error.
func (c *Client) TryLock(
	ctx context.Context, name string, wait time.Duration, options LockOptions,
) (*Lock, LockHolder, error) {
	lease := cmp.Or(options.Lease, 30*time.Second).Truncate(time.Millisecond)
	if lease <= 0 || lease > MaxDelay {
		return nil, LockHolder{}, newError(ErrInvalid, "the lease of a lock is between 1 ms and 24 hours")
	}
	request := &lockRequest{
		client: c.AsLogs(), log: lockPrefix + name,
		options: ClaimOptions{Attempt: NewProducerID(), Worker: options.Holder, Lease: lease, Create: true},
	}
	lock, holder, err := request.acquire(ctx, wait)
	if err != nil {
		request.cleanUp()
	}
	return lock, holder, err
}

// The cursor's state from the grant of a token until the release. Unlike the claim, it is copied to mirrors and
// archives. Nodes read lease_ms when the claim was dropped.
type lockState struct {
	Token   uint64 `json:"token"`
	LeaseMs uint64 `json:"lease_ms"`
}

// The zero value if the lock was released, or the state has another form.
func parseLockState(stored []byte) lockState {
	var state lockState
	if json.Unmarshal(stored, &state) != nil {
		return lockState{}
	}
	return state
}

// Gets the claim on a lock, and then its token.
type lockRequest struct {
	client  *Client
	log     string
	options ClaimOptions
	// The result of the last claim, or the zero value if its answer is missing.
	claimed    Claimed
	unanswered bool
}

func (r *lockRequest) acquire(ctx context.Context, wait time.Duration) (*Lock, LockHolder, error) {
	began := time.Now()
	isWaiting, wasDeleted := false, false
	for {
		lock, holder, err := r.attempt(ctx)
		left := max(wait, 0) - time.Since(began)
		switch {
		case lock != nil, err == nil && left <= 0:
			return lock, holder, nil
		case err == nil:
			isWaiting, wasDeleted = true, false
		case isLogGone(err) && !wasDeleted:
			// The cluster has just deleted the idle lock, so the next attempt creates it again.
			wasDeleted = true
			continue
		case !isWaiting || !isTransient(err) || left <= 0:
			return nil, LockHolder{}, err
		}
		if !r.client.sleep(ctx, min(left, lockPause)) {
			if ctx.Err() == nil {
				return nil, LockHolder{}, closedError()
			}
			return nil, LockHolder{}, ended(ctx, EffectNone, "the lock %q was not free in time", r.log)
		}
	}
}

// Returns neither a lock nor an error if the lock is taken.
func (r *lockRequest) attempt(ctx context.Context) (*Lock, LockHolder, error) {
	failure := r.claim(ctx)
	if failure != nil && failure.Kind == ErrLogNotFound {
		if _, err := r.client.CreateLog(ctx, r.log, CreateOptions{IfAbsent: true}); err != nil {
			return nil, LockHolder{}, err
		}
		failure = r.claim(ctx)
	}
	if failure != nil {
		return nil, LockHolder{}, failure
	}
	if r.claimed.Claim == 0 {
		return nil, LockHolder{Name: r.claimed.Holder, Token: parseLockState(r.claimed.State).Token}, nil
	}
	lock, err := r.grant(ctx)
	if errors.Is(err, ErrClaimLost) {
		return nil, LockHolder{}, nil
	}
	return lock, LockHolder{}, err
}

func (r *lockRequest) claim(ctx context.Context) *Error {
	answer, err := r.client.claim(ctx, r.log, lockCursor, r.options, workerTerms{})
	if err == nil || err.Effect == EffectUnknown {
		r.claimed, r.unanswered = answer.Claimed, err != nil
	}
	return err
}

func (r *lockRequest) acknowledgement() Acknowledgement {
	return Acknowledgement{Log: r.log, Cursor: lockCursor, Claim: r.claimed.Claim, Incarnation: r.claimed.Incarnation}
}

// Gets a token for the claim, and starts the renewals.
func (r *lockRequest) grant(ctx context.Context) (*Lock, error) {
	// Epochs rise without a clock, even if the log is deleted. The time covers what the cluster can't know: a copy that
	// lacks the lock, or a second restore of one archive. Claim numbers leap in a copy as epochs do, so adding one keeps
	// the time in effect after a leap.
	minToken := uint64(max(time.Now().UnixMilli(), 0)) + r.claimed.Claim
	fenced, err := r.client.Fence(ctx, r.log, FenceOptions{MinEpoch: minToken, Incarnation: r.claimed.Incarnation})
	if err != nil {
		return nil, err
	}
	renewal := r.acknowledgement()
	renewal.Lease = r.options.Lease
	// Two numbers can always be encoded.
	renewal.State, _ = json.Marshal(lockState{fenced.WriterEpoch, wholeMilliseconds(renewal.Lease)})
	lock := &Lock{client: r.client, token: fenced.WriterEpoch, renewal: renewal, requested: time.Now()}
	// This renewal proves that the claim was still valid when the token was granted.
	if _, err := r.client.Acknowledge(ctx, renewal); err != nil {
		return nil, err
	}
	lock.work, lock.cancelWork = context.WithCancelCause(ctx)
	lock.held, lock.stopHeld = context.WithCancel(r.client.root)
	if !r.client.spawn(lock.keep) {
		lock.end(closedError())
		return nil, closedError()
	}
	return lock, nil
}

// Frees the lock if a failed attempt has left it taken. If that fails too, the lock is free when its lease expires.
func (r *lockRequest) cleanUp() {
	ctx, cancel := context.WithTimeout(r.client.root, cleanUpLockTimeout)
	defer cancel()
	if r.unanswered {
		// The same attempt gets the same claim.
		_ = r.claim(ctx)
	}
	if r.claimed.Claim != 0 {
		_ = r.client.releaseLock(ctx, r.acknowledgement())
	}
}
