package quorate

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Lock is a lock that this program holds, from [Client.Lock]. Its lease is renewed in the background until you call
// [Lock.Release] or [Lock.Abandon]. If the client is closed first, the lock is free when its lease expires.
//
// All methods may be called from several goroutines.
type Lock struct {
	client  *Client
	token   uint64
	renewal Acknowledgement
	// For the program's work.
	work       context.Context
	cancelWork context.CancelCauseFunc
	// For the renewals. Unlike work, it outlives the caller's context, so that the program can finish under the lock.
	held     context.Context
	stopHeld context.CancelFunc

	mu sync.Mutex
	// When the last confirmed renewal was sent. The cluster counts the lease from a later moment.
	requested time.Time
	// Set once, and never cleared.
	loss *Error
}

// Token returns the fencing token, which is higher than that of every earlier holder. Send it with each write to another
// system, and make that system refuse a token that is lower than one it has seen.
func (l *Lock) Token() uint64 { return l.token }

// Context returns the context for the work under the lock. It is canceled when the lock is lost or released, and
// [context.Cause] is then [Lock.Err]. It also ends with the context that was passed to [Client.Lock].
func (l *Lock) Context() context.Context { return l.work }

// Err returns nil while the lock is held, without a request. A lock that is lost stays lost. The error is:
//   - the cluster's refusal of a renewal, such as [ErrClaimLost] after an eviction
//   - [ErrClaimLost] if 70% of the lease has passed without a renewal. The program has the rest of the lease to stop,
//     before another one can get the lock.
//   - [ErrClosed] if the lock was released or abandoned, or the client was closed
func (l *Lock) Err() error {
	switch {
	case l.client.root.Err() != nil:
		l.end(closedError())
	case l.timeLeft() <= 0:
		l.end(newError(ErrClaimLost, "the lease of %q could not be renewed in time", l.renewal.Log))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loss != nil {
		return l.loss
	}
	return nil
}

// Acknowledgement is for [Client.AppendAndAcknowledge], which then appends only while this lock is held. The names of
// the lock and of the logs must have the same tag in braces.
func (l *Lock) Acknowledgement() Acknowledgement {
	guard := l.renewal
	guard.State = nil
	return guard
}

// Release frees the lock for the next holder. It is no error if the lock was lost or released before. It fails if the
// cluster can't be reached within [Options.Timeout]. The lock is then free when its lease expires.
func (l *Lock) Release() error {
	l.end(newError(ErrClosed, "the lock was released"))
	return l.client.releaseLock(context.Background(), l.renewal)
}

// Abandon stops the renewals without freeing the lock, so the next holder waits until the lease expires. Use it instead
// of [Lock.Release] if work may still be in progress, such as a request whose answer is missing.
func (l *Lock) Abandon() { l.end(newError(ErrClosed, "the lock was abandoned")) }

func (l *Lock) end(reason *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loss == nil {
		l.loss = reason
		l.cancelWork(reason)
		l.stopHeld()
	}
}

// Ends a lock's claim, and clears the state that would make the next holder wait.
func (c *Client) releaseLock(ctx context.Context, claim Acknowledgement) error {
	claim.Release, claim.Lease, claim.State = true, 0, []byte{}
	_, err := c.Acknowledge(ctx, claim)
	if errors.Is(err, ErrClaimLost) || errors.Is(err, ErrCursorNotFound) || isLogGone(err) {
		return nil
	}
	return err
}

// Whether a lock should keep trying after this error.
func isTransient(err error) bool {
	failure, ok := errors.AsType[*Error](err)
	return ok && (failure.Retryable || failure.Kind == ErrDeadline)
}
