package quorate

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	maxDeadLetterErrorBytes = 1024
	// The error of a record whose attempts were used up without a call of Fail, for example by crashes.
	notAcknowledged = "it was not acknowledged"
)

// DeadLetter describes a record that was moved to the dead-letter log.
//
// The copy keeps the record's key, value, headers, timestamp, null values and deletion flag. It also gets the text
// headers dead-letter-log, dead-letter-offset, dead-letter-cursor, dead-letter-attempts and dead-letter-error. If that
// exceeds a limit of records, the last one is left out, or all five.
type DeadLetter struct {
	// Offset is the record's offset in its original log.
	Offset uint64
	// Log is the dead-letter log.
	Log string
	// Attempts is how often the record was delivered to a program.
	Attempts int
	// Error is the message of the last failure, cut to 1,024 bytes.
	Error string
}

// Fail reports that the work on one record has failed. If this was its last attempt ([ConsumeOptions.MaxDeliveries]),
// the record is moved to the dead-letter log at once, and the result describes the move. Otherwise the result is nil,
// and the record is given back as by [Delivery.GiveBack], to be delivered again after the delay.
//
// With an ordered cursor, giving a record back ends the claim, and moving one acknowledges all records before it. So
// acknowledge the earlier records first.
//
// A record that has exceeded [JobOptions.Timeout] was given back already, so the call does nothing.
//
// It fails like [Delivery.Append], and with [ErrInvalid] if the record is not in the delivery, if it is already
// acknowledged or given back, or if it would have to wait longer than [MaxDelay].
func (d *Delivery) Fail(ctx context.Context, offset uint64, cause error, delay time.Duration) (*DeadLetter, error) {
	limit := d.consumer.options.MaxDeliveries
	isLast := limit > 0 && d.Attempts(offset) >= limit
	if err := checkDelay(delay); err != nil && !isLast {
		return nil, err
	}
	return d.fail(ctx, offset, cause, delay, isLast)
}

func (d *Delivery) fail(
	ctx context.Context, offset uint64, cause error, delay time.Duration, isLast bool,
) (*DeadLetter, error) {
	c, one := d.consumer, d.only(offset)
	if one == nil {
		return nil, newError(ErrInvalid, "the record at offset %d is not in this delivery", offset)
	}
	// Pinning first keeps the keeper from taking the record back during this call.
	unpin, takenBack := c.keeper.pin(one)
	if takenBack != nil {
		one.leaveOut()
		return nil, nil
	}
	defer unpin()
	if !c.keeper.holds(d.claim, offset) {
		if err := d.Err(); err != nil {
			return nil, err
		}
		return nil, newError(ErrInvalid, "the record at offset %d is already acknowledged or given back", offset)
	}
	if !isLast {
		one.GiveBack(delay)
		one.leaveOut()
		return nil, nil
	}
	message := "it failed"
	if cause != nil {
		message = cause.Error()
	}
	moved, err := one.move(ctx, one.Deliveries, message)
	if err != nil {
		if c.partition != nil {
			// The partition would otherwise wait for this record, so it is delivered or moved under the next claim.
			one.GiveBack(delay)
		}
		return nil, err
	}
	one.leaveOut()
	return moved, nil
}

// Returns the delivery, unless its first record has used up its attempts. Then the next step moves that record.
func (c *Consumer) unlessExhausted(delivery *Delivery) *Delivery {
	if c.options.MaxDeliveries > 0 && delivery.Deliveries > c.options.MaxDeliveries {
		c.stuck = delivery
		return nil
	}
	return delivery
}

func (c *Consumer) isStuck() bool {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	return c.stuck != nil
}

// Moves the first record of the stuck delivery. Returns the others, if the program should get them.
func (c *Consumer) moveStuck(ctx context.Context) (*Delivery, *Error) {
	stuck := c.stuck
	// This delivery never reaches the program, so it is no attempt.
	if _, err := stuck.Part(0, 1).move(ctx, stuck.Deliveries-1, notAcknowledged); err != nil {
		return nil, err
	}
	c.stuck = nil
	if len(stuck.Records) == 1 {
		return nil, nil
	}
	return c.unlessExhausted(stuck.Part(1, len(stuck.Records))), nil
}

// Moves the only record of a delivery to the dead-letter log, and reports that.
func (d *Delivery) move(ctx context.Context, attempts int, message string) (*DeadLetter, *Error) {
	c, record := d.consumer, d.Records[0]
	message = strings.ToValidUTF8(message, "\uFFFD")
	// Drops the rest of a character that the cut has split.
	message = strings.ToValidUTF8(message[:min(len(message), maxDeadLetterErrorBytes)], "")
	letter := DeadLetter{Offset: record.Offset, Log: c.options.DeadLetterLog, Attempts: attempts, Error: message}
	err := d.moveAs(ctx, letter.label(record.Record, c.log, c.cursor))
	// ErrAlreadyAcknowledged means that an earlier call has moved it, and ended before the answer came.
	if err != nil && err.Kind != ErrAlreadyAcknowledged {
		named := *err
		named.Message = fmt.Sprintf("offset %d can't be moved to the dead-letter log %q: %s",
			letter.Offset, letter.Log, err.Message)
		return nil, &named
	}
	c.deadLetters.Add(1)
	if report := c.options.OnDeadLetter; report != nil {
		report(letter)
	}
	return &letter, nil
}

func (d *Delivery) moveAs(ctx context.Context, letter Record) *Error {
	part := AppendPart{Log: d.consumer.options.DeadLetterLog, Records: []Record{letter}}
	if d.consumer.partition != nil {
		return d.moveInSteps(ctx, part)
	}
	_, err := d.append(ctx, []AppendPart{part}, part.Log)
	return err
}

// Appends a dead letter to a log in any group, and then acknowledges the record. A crash in between loses nothing.
func (d *Delivery) moveInSteps(ctx context.Context, part AppendPart) *Error {
	c := d.consumer
	if err := c.keeper.flush(ctx); err != nil {
		return err
	}
	step := Acknowledgement{
		Log: c.log, Cursor: c.cursor, Claim: d.claim.number, Incarnation: d.claim.incarnation, Lease: c.options.Lease,
	}
	acknowledge := func() *Error {
		_, err := c.persistent.acknowledge(ctx, step.toWire())
		if err != nil && (err.Kind == ErrClaimLost || err.Kind == ErrCursorNotFound) {
			c.keeper.lose(d.claim, err, true)
		}
		return err
	}
	// This renewal stops a worker whose claim was taken over.
	if err := acknowledge(); err != nil {
		return err
	}
	// All SDKs derive the producer from the record's origin, so a repetition by any worker appends nothing. The log
	// reports a reused sequence if the first copy has other attempts or another error.
	hash := sha256.Sum256(fmt.Appendf(nil, "%s %d %s %d", c.log, d.claim.incarnation, c.cursor, d.offsets().From))
	part.Options.Producer = ProducerID(hash[:])
	if _, err := c.persistent.appendStep(ctx, nil, []AppendPart{part}, nil); err != nil && err.Kind != ErrSequenceReused {
		return err
	}
	step.Done = []Offsets{d.offsets()}
	step.DeadLetterLog = part.Log
	if err := acknowledge(); err != nil {
		// The letter is in its log, but the record may be delivered again.
		return err.withEffect(EffectUnknown)
	}
	c.keeper.settled(d.claim, d.offsets())
	return nil
}

// Adds headers with the record's origin, as far as they fit.
func (l DeadLetter) label(record Record, log, cursor string) Record {
	origin := []Header{
		{"dead-letter-log", []byte(log)},
		{"dead-letter-offset", strconv.AppendUint(nil, l.Offset, 10)},
		{"dead-letter-cursor", []byte(cursor)},
		{"dead-letter-attempts", []byte(strconv.Itoa(l.Attempts))},
		{"dead-letter-error", []byte(l.Error)},
	}
	original := record
	record.Headers, record.NullHeaders = nil, nil
	nulls := original.nullHeaderSet()
	for at, header := range original.Headers {
		if !slices.ContainsFunc(origin, func(added Header) bool { return added.Name == header.Name }) {
			record.addHeader(header, nulls[at])
		}
	}
	own := record.Headers
	for _, added := range [][]Header{origin, origin[:len(origin)-1]} {
		record.Headers = slices.Concat(own, added)
		if record.check() == nil {
			return record
		}
	}
	record.Headers = own
	return record
}

// Returns why records of a topic could not be moved to the dead-letter log, if there is one.
func (c *Client) checkTopicDeadLetterLog(ctx context.Context, found topic, options ConsumeOptions) *Error {
	if options.DeadLetterLog == "" {
		return nil
	}
	for index := range found.partitions {
		if found.logName(index) == options.DeadLetterLog {
			return newError(ErrInvalid, "it is a partition of the topic that the worker consumes")
		}
	}
	// An outage of that log's group must not keep the worker from starting.
	if err := c.checkDeadLetterLog(ctx, options); err != nil && !err.Retryable {
		return err
	}
	return nil
}

// Returns why records could not be moved to the dead-letter log, in one step with these acknowledgements. Changes
// nothing.
func (c *Client) checkDeadLetterLog(ctx context.Context, options ConsumeOptions, with ...Acknowledgement) *Error {
	target := options.DeadLetterLog
	if options.MaxDeliveries < 1 {
		return newError(ErrInvalid, "MaxDeliveries must be at least 1")
	}
	if len(with) > 0 && target == with[0].Log {
		return newError(ErrInvalid, "it is the log that the worker consumes")
	}
	// A node checks this like a real move, up to the expected offset, which no log can reach.
	probe := AppendPart{Log: target, Records: []Record{{}}, Options: AppendOptions{
		ExpectedOffset: new(uint64(math.MaxUint64)), Producer: NewProducerID(),
	}}
	_, err := c.AsLogs().appendStep(ctx, with, []AppendPart{probe}, nil)
	// Full disks say nothing about the log, and a worker may be what frees space.
	if err != nil && err.Kind != ErrOffsetMismatch && err.Kind != ErrStorageFull {
		return err
	}
	info, _, err := c.describe(ctx, target, Consistency{Level: Linearizable})
	if err != nil {
		if err.Kind == ErrNotAllowed {
			// A worker needs only the permission to append to it.
			return nil
		}
		return err
	}
	limits := retentionFromWire(info.Retention)
	full := limits.MaxRecords > 0 && info.NextOffset-info.StartOffset >= limits.MaxRecords ||
		limits.MaxBytes > 0 && info.StoredBytes >= limits.MaxBytes
	switch {
	case limits.RefuseWhenFull && full:
		return newError(ErrLogFull, "it is full and refuses appends")
	case limits.DeleteIdle > 0:
		return newError(ErrInvalid, "its retention deletes it when it is idle")
	default:
		return nil
	}
}

func unusableDeadLetterLog(name string, reason *Error) *Error {
	err := reason.withEffect(EffectNone)
	// Otherwise the check was interrupted, and the log may be fine.
	if !err.Retryable && err.cause == nil {
		err.Message = fmt.Sprintf("the dead-letter log %q can't be used: %s", name, reason.Message)
	}
	return err
}
