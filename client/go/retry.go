package quorate

import "time"

// Whether to try again, where, and after which pause. No I/O: time and random numbers are arguments.

const (
	// The longest first pause. About a round trip and an fsync: after a shorter pause, nothing would have changed.
	initialBackoff = 20 * time.Millisecond
	// The longest pause. An election takes a few of these. Longer pauses would prolong the outage.
	maxBackoff = 100 * time.Millisecond
)

// Where to try again.
type target int

const (
	// The same node.
	targetSame target = iota
	// The leader that the error names.
	targetLeader
	// Another node, because this one can't be reached or can't help.
	targetNext
)

// Where a retry has the best chance.
func targetOf(err *Error) target {
	switch {
	case err.Leader != nil:
		return targetLeader
	case err.Kind == ErrResourceExhausted, err.Kind == ErrMirrorBehind, err.Kind == ErrReadOnly:
		// The node works, but has to wait. Another one could not accept its writes.
		return targetSame
	default:
		return targetNext
	}
}

// Whether a failed call may be made again. repeatable: twice has the same result as once, as for reads, trimming
// and appends with a producer sequence. Other calls are repeated only if they had no effect.
func mayRepeat(err *Error, repeatable bool) bool {
	return err.Retryable && err.Effect != EffectApplied && (repeatable || err.Effect == EffectNone)
}

// The pause after attempt number attempt (from 0). newLeader: the error names a leader that was not known.
// random: a random number from 0 to 1.
func pauseAfter(attempt int, newLeader bool, err *Error, random float64) time.Duration {
	// No pause before the first redirect to a leader, nor before one to a new leader. Further redirects mean that
	// the nodes don't know the leader yet.
	if targetOf(err) == targetLeader && (attempt == 0 || newLeader) {
		return err.RetryAfter
	}
	return max(backoff(attempt, random), err.RetryAfter)
}

// A random part of a bound that doubles with each attempt, so that callers that failed together do not return
// together ("full jitter", Brooker, "Exponential Backoff And Jitter").
func backoff(attempt int, random float64) time.Duration {
	bound := min(initialBackoff<<min(attempt, 16), maxBackoff)
	return time.Duration(float64(bound) * random)
}

// Decides which hints to a leader are followed without a pause: those with a later term than all before. There is
// at most one for each election. So the client goes to a new leader at once, but pauses between nodes that only
// refer to each other.
type hints struct{ term uint64 }

// Remembers that a leader of this term is known.
func (h *hints) saw(term uint64) { h.term = max(h.term, term) }

// Whether the error names a later leader than all before. Remembers its term.
func (h *hints) isNewLeader(err *Error) bool {
	if err.Leader == nil {
		return false
	}
	isNew := err.Leader.Term > h.term
	h.saw(err.Leader.Term)
	return isNew
}
