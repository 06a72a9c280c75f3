package quorate

import "time"

// MaxDelay is the longest time for which a record can be given back. Nodes have the same limit.
const MaxDelay = 24 * time.Hour

// A node would refuse the whole acknowledgement, and with it the records that are done.
func checkDelay(delay time.Duration) *Error {
	if delay <= MaxDelay {
		return nil
	}
	return newError(ErrInvalid, "a delay of %v is over the limit of 24 hours; nothing was changed. Choose a shorter one",
		delay)
}

// RetryDelay is how long a failed record waits. The delay doubles with each attempt, and jitter adds up to half. The
// zero value grows from 1 s to 5 min.
type RetryDelay struct {
	first, longest time.Duration
	isSet          bool
}

// NewRetryDelay returns a delay that is never shorter than first or longer than longest. If they are equal, it is fixed.
//
// It fails with [ErrInvalid] if first is negative, if longest is below first or above [MaxDelay], or if a delay of zero
// would have to grow.
func NewRetryDelay(first, longest time.Duration) (RetryDelay, error) {
	switch err := checkDelay(longest); {
	case err != nil:
		return RetryDelay{}, err
	case first < 0:
		return RetryDelay{}, newError(ErrInvalid, "a retry delay can't be negative")
	case first > longest:
		return RetryDelay{}, newError(ErrInvalid, "the first retry delay is longer than the longest")
	case first == 0 && longest > 0:
		return RetryDelay{}, newError(ErrInvalid, "a retry delay can't grow from zero; begin with 1 ms")
	}
	return RetryDelay{first, longest, true}, nil
}

// The delay after a record has failed this often. jitter is from 0 to 1.
func (r RetryDelay) after(attempts int, jitter float64) time.Duration {
	if !r.isSet {
		r.first, r.longest = time.Second, 5*time.Minute
	}
	// Leaves space for the jitter, so that the longest delays differ too.
	ceiling := max(r.longest*2/3, r.first)
	base := r.first
	for ; attempts > 1 && base < ceiling; attempts-- {
		base = min(2*base, ceiling)
	}
	return min(base+time.Duration(float64(base)*jitter/2), r.longest)
}
