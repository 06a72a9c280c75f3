package quorate

import (
	"context"
	"sync"
)

const (
	// Maximum number of producers that are kept. When there are more, those that are not in use are closed.
	maxKept = 4096
	// Maximum number of attempts of one append, each with another producer. The first producer may have failed long
	// ago, or belong to a log that was deleted and created again.
	appendAttempts = 3
)

// One producer for each log, opened when it is first needed.
type sharedProducers struct {
	mu    sync.Mutex
	slots map[string]*slot
}

type slot struct {
	// Closed when producer or err is set.
	ready    chan struct{}
	producer *Producer
	err      *Error
	// Number of appends that use it.
	users int
}

// Append appends records exactly once. This is the method for most appends.
//
// It returns when a quorum has the records on disk. The records of one call get consecutive offsets. Calls made one
// after the other keep their order. Concurrent calls are combined into batches, so hundreds of them cost little more
// than one.
//
// In a topic with several partitions, records without a key go to partition 0, and those with a key are refused: send
// them with a [TopicProducer].
//
// If the log was fenced, it fails with [ErrFenced]: append with a [Producer] and its writer epoch instead. If the
// context ends too early, the error may have EffectUnknown: the records may still be appended.
func (c *Client) Append(ctx context.Context, log string, records ...Record) (Appended, error) {
	bytes, err := encodedSize(records)
	if err != nil {
		return Appended{}, err
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	for attempt := 1; ; {
		slot, isNew := c.slotOf(log)
		if isNew {
			c.open(ctx, log, slot)
		}
		producer, err := slot.wait(ctx)
		if err != nil {
			c.sharedProducers().leave(slot)
			if !isNew && (err.Retryable || err.cause != nil) && ctx.Err() == nil {
				// The caller that looked up the log had less time.
				continue
			}
			return Appended{}, err
		}
		appended, err := producer.append(ctx, records, submission{bytes: bytes})
		c.sharedProducers().leave(slot)
		if err == nil {
			return appended, nil
		}
		if err.cause != nil {
			return Appended{}, err
		}
		// A failed producer can't be used again. The next call gets another one.
		c.sharedProducers().discard(log, slot)
		if err.Partitioned && err.Effect == EffectNone {
			// The records with keys may be those of another caller.
			return c.AppendWith(ctx, log, records, AppendOptions{})
		}
		// The cause is not this append: another append failed, or the log was deleted and created again, or the
		// producer was closed because there were too many.
		notOurs := err.secondary || err.Kind == ErrLogRecreated || err.Kind == ErrClosed
		if !notOurs || err.Effect != EffectNone || attempt == appendAttempts {
			return Appended{}, err
		}
		attempt++
	}
}

func (c *Client) sharedProducers() *sharedProducers {
	if c.asLogs {
		return c.sharedAsLogs
	}
	return c.shared
}

// The producer, perhaps when another caller has opened it.
func (s *slot) wait(ctx context.Context) (*Producer, *Error) {
	select {
	case <-s.ready:
		return s.producer, s.err
	case <-ctx.Done():
		return nil, ended(ctx, EffectNone, "the log could not be looked up in time; nothing was appended")
	}
}

func (p *Producer) append(ctx context.Context, records []Record, submission submission) (Appended, *Error) {
	ticket, err := p.submit(ctx, records, submission)
	if err != nil {
		return Appended{}, err
	}
	return ticket.wait(ctx)
}

// The producer of a log, for one append. Call [sharedProducers.leave] after it. isNew: nobody has opened it yet.
func (c *Client) slotOf(log string) (found *slot, isNew bool) {
	s := c.sharedProducers()
	s.mu.Lock()
	defer s.mu.Unlock()
	if known, ok := s.slots[log]; ok {
		known.users++
		return known, false
	}
	if len(s.slots) >= maxKept {
		s.closeUnused()
	}
	opened := &slot{ready: make(chan struct{}), users: 1}
	s.slots[log] = opened
	return opened, true
}

func (c *Client) open(ctx context.Context, log string, slot *slot) {
	defer close(slot.ready)
	slot.producer, slot.err = c.openProducer(ctx, log, ProducerOptions{}, sharing{})
	if slot.err != nil {
		c.sharedProducers().discard(log, slot)
	}
}

func (s *sharedProducers) leave(slot *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot.users--
}

// Removes a slot, unless another one has replaced it.
func (s *sharedProducers) discard(log string, slot *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.slots[log] == slot {
		delete(s.slots, log)
	}
}

func (s *sharedProducers) closeUnused() {
	for log, slot := range s.slots {
		if slot.users > 0 {
			continue
		}
		select {
		case <-slot.ready:
			delete(s.slots, log)
			if slot.producer != nil {
				slot.producer.beginToClose()
			}
		default:
			// Its only caller did not wait until it was open.
		}
	}
}
