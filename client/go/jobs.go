package quorate

import (
	"context"
	"time"
)

// JobOptions are the further settings of [Client.ConsumeWith] and [Client.ConsumeTopicWith]. A job is the work on one
// record.
type JobOptions struct {
	// RetryDelay is how long a record waits after [Delivery.Retry], or after it has exceeded its time limit.
	RetryDelay RetryDelay
	// Timeout limits the time from when the program gets a record until it acknowledges it or gives it back. In a loop
	// over [Delivery.All], each record's time begins with its iteration. Default: no limit.
	//
	// When the time is up, the attempt has failed, and the record is delivered again after RetryDelay. An ordered
	// cursor's claim is lost. Use [Delivery.JobContext] to stop the job itself.
	Timeout time.Duration
	// OnFull is called once from [Client.ConsumeWith] or [Consumer.Next] when a shared cursor has reached one of its
	// limits, and hands out no new records. The worker continues with retries, and with new records once there is space.
	OnFull func()

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

func (o JobOptions) check() *Error {
	if o.Timeout < 0 {
		return newError(ErrInvalid, "the time limit of a job can't be negative")
	}
	return nil
}

// JobContext returns a context for the work on the record at this offset. Its deadline is the end of the record's time
// limit ([JobOptions.Timeout]), if there is one. Call cancel when the work is finished.
func (d *Delivery) JobContext(parent context.Context, offset uint64) (_ context.Context, cancel context.CancelFunc) {
	limit := d.consumer.jobs.Timeout
	if limit == 0 {
		return context.WithCancel(parent)
	}
	return context.WithDeadline(parent, d.consumer.keeper.startOf(d.handout, offset).Add(limit))
}

// RetryDelay returns how long the record at this offset should wait if this attempt fails, by [JobOptions.RetryDelay].
func (d *Delivery) RetryDelay(offset uint64) time.Duration {
	return d.consumer.jobs.RetryDelay.after(d.Attempts(offset), d.claim.jitter)
}

// Retry is [Delivery.Fail] with the delay of [Delivery.RetryDelay], which grows with each attempt.
func (d *Delivery) Retry(ctx context.Context, offset uint64, cause error) (*DeadLetter, error) {
	return d.Fail(ctx, offset, cause, d.RetryDelay(offset))
}

// Reject is [Delivery.Fail] for a record that must not be tried again: it is moved to the dead-letter log at once. It
// fails with [ErrInvalid] if the worker has no [ConsumeOptions.DeadLetterLog].
func (d *Delivery) Reject(ctx context.Context, offset uint64, cause error) (*DeadLetter, error) {
	if d.consumer.options.DeadLetterLog == "" {
		return nil, newError(ErrInvalid, "rejecting a record needs a dead-letter log; nothing was changed. "+
			"Set one, or acknowledge the record to drop it")
	}
	return d.fail(ctx, offset, cause, 0, true)
}

// Postpone is [Delivery.GiveBack] for jobs that can't run yet: this delivery does not count as an attempt.
//
// It fails with [ErrInvalid] if the delay is above [MaxDelay]. The worker still has the records then.
func (d *Delivery) Postpone(delay time.Duration) error {
	if err := checkDelay(delay); err != nil {
		return err
	}
	if len(d.Records) > 0 {
		d.consumer.keeper.giveBack(d.claim, givenBack{Offsets: d.offsets(), delay: delay, untried: true})
		d.leaveOut()
	}
	return nil
}
