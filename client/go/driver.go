package quorate

import (
	"math/rand/v2"
	"runtime"
	"time"

	pb "quorate/internal/quoratev1"
)

const (
	// Nothing is sent again after this time. A log forgets a producer 24 hours after its last append, and would then
	// append a retry of its first batch as new records. Half of that allows for clocks that run at different
	// rates.
	maxAge = 12 * time.Hour
	// A stream without appends is closed after this time. The next append opens another one.
	idleStream = 60 * time.Second
	// If a client has more streams than manyStreams, for producers of many logs, it is idleAmongMany. Nodes accept
	// about a thousand on one connection, and any more would wait for the others.
	manyStreams   = 200
	idleAmongMany = 10 * time.Millisecond
	// Maximum number of turns that other goroutines get between an answer and the next batch. Only a limit, for callers
	// that neither stop appending nor fill a batch.
	maxTurns = 64
	// After this many turns without a new append, the batch is sent.
	quietTurns = 3
)

// The goroutine behind a producer: accepts appends, sends them on one stream to the leader, and handles answers, broken
// streams and silence.
type driver struct {
	producer *Producer
	client   *Client
	log      string
	id       ProducerID
	// The id was not chosen by the caller, so the driver may replace it and end it.
	renewable       bool
	writerEpoch     uint64
	deliveryTimeout time.Duration
	maxBatches      int
	ack             Ack
	receipts        bool
	window          *window
	sharing         sharing

	// nil: there is none, and none is needed, or the next attempt is at resumeAt.
	stream   *appendStream
	resumeAt time.Time
	endpoint endpoint
	// Failures since the last answer.
	attempt int
	// Streams that were abandoned since the last answer because the node was silent.
	silences int
	hints    hints
	// The oldest batch is appended, and this names the nodes that lack it.
	copiesMissing *Error
	// The last answer or progress of a slow transfer, or the last request while no answer was due.
	alive time.Time
	// The last answer of the log.
	answered time.Time
}

func newDriver(p *Producer, options ProducerOptions, shares sharing, renewable bool) *driver {
	d := &driver{
		producer:        p,
		client:          p.client,
		log:             p.log,
		id:              p.id,
		renewable:       renewable,
		writerEpoch:     options.WriterEpoch,
		deliveryTimeout: options.DeliveryTimeout,
		maxBatches:      options.MaxBatchesInFlight,
		ack:             options.Ack,
		receipts:        options.Receipts,
		sharing:         shares,
		window: &window{
			maxBatches:   options.MaxBatchesInFlight,
			queue:        p.queue,
			nextSequence: options.NextSequence,
		},
		answered: time.Now(),
	}
	if p.Incarnation() == 0 {
		// Otherwise some batches could go to a log and others to its successor of the same name.
		d.window.maxBatches = 1
	}
	return d
}

func (d *driver) run() {
	timer := time.NewTimer(maxAge)
	defer timer.Stop()
	d.client.awaitSites(d.client.root)
	err := d.deliver(timer)
	d.dropStream()
	if err != nil {
		d.giveUp(err)
	} else if d.renewable && d.window.mayEnd() {
		timer.Reset(endWait)
		select {
		case <-d.client.endInBackground(d.log, d.id, d.producer.Incarnation()):
		case <-timer.C:
		}
	}
	d.client.mu.Lock()
	delete(d.client.producers, d.producer)
	d.client.mu.Unlock()
	close(d.producer.ended)
}

// Returns when the producer is closed and everything is answered, or with the reason why it can't continue.
func (d *driver) deliver(timer *time.Timer) *Error {
	for {
		backlog := d.window.queue.backlog()
		if backlog.batches > 0 {
			d.renewAfterSilence()
			d.window.pack()
		}
		if err := d.send(); err != nil {
			return err
		}
		if backlog.closed && backlog.batches == 0 && d.window.isIdle() {
			return nil
		}
		at, onTimer := d.nextTimer()
		timer.Reset(time.Until(at))
		var events chan streamEvent
		if d.stream != nil {
			events = d.stream.events
		}
		var err *Error
		select {
		case event := <-events:
			err = d.gather(event)
		case <-d.window.queue.wake:
		case <-timer.C:
			err = onTimer()
		case <-d.client.root.Done():
			err = closedError()
		}
		if err != nil {
			return err
		}
	}
}

// Handles an event, and everything that follows from it at once, before the next batch is formed.
//
// A batch has the records of many callers. When it is answered, most of them append again at once. If each of these
// appends were sent as soon as it came, there would be many small batches from then on. So the callers get the chance
// to run, until as many have appended as were answered, or until no more appends come. That takes microseconds and
// needs no timer.
func (d *driver) gather(event streamEvent) *Error {
	answered, accepted := d.window.answered, d.window.queue.backlog().accepted
	if err := d.onEvent(event); err != nil {
		return err
	}
	quiet, acceptedBefore := 0, accepted
	for range maxTurns {
		answeredBefore := d.window.answered
		for more := true; more && d.stream != nil; {
			select {
			case event := <-d.stream.events:
				if err := d.onEvent(event); err != nil {
					return err
				}
			default:
				more = false
			}
		}
		backlog := d.window.queue.backlog()
		if backlog.accepted-accepted >= d.window.answered-answered || backlog.hasFullBatch {
			break
		}
		if d.window.answered == answeredBefore && backlog.accepted == acceptedBefore {
			quiet++
		} else {
			quiet = 0
		}
		if quiet > quietTurns {
			break
		}
		acceptedBefore = backlog.accepted
		runtime.Gosched()
	}
	return nil
}

// Takes a new id after a long time without appends, because the log may have forgotten the old one. With the old id,
// the next append would be refused; and if its answer were lost, its effect could not be found out.
func (d *driver) renewAfterSilence() {
	betweenBatches := d.window.isIdle() && d.window.acknowledged() > 0
	if d.renewable && betweenBatches && surelyPassed(d.answered, time.Now()) > maxAge {
		if d.window.mayEnd() {
			d.client.endInBackground(d.log, d.id, d.producer.Incarnation())
		}
		d.renew()
	}
}

// Continues under a new id, from sequence 0.
func (d *driver) renew() {
	d.id = NewProducerID()
	d.window.renumber()
}

func (d *driver) dropStream() {
	switch {
	case d.stream == nil:
		return
	case d.window.isIdle():
		d.stream.finish()
	default:
		d.stream.cancel()
	}
	d.stream = nil
}

// Sends what the window has for the current stream, and opens one if necessary.
func (d *driver) send() *Error {
	if d.window.isIdle() || !d.resumeAt.IsZero() {
		return nil
	}
	if d.stream != nil && d.client.hasLeft(writeCall(d.log, true), d.endpoint) {
		d.window.disconnected(true)
		d.dropStream()
	}
	now := time.Now()
	if d.stream == nil {
		// Timers stand still while the machine is suspended, so they may not have noticed.
		if since := d.window.inDoubtSince(); !since.IsZero() && surelyPassed(since, now) > maxAge {
			return newError(ErrDeadline, "an append without an answer is too old to be sent again: the log might not "+
				"recognise it").withEffect(EffectUnknown)
		}
		if err := d.client.steer(writeCall(d.log, true), &d.endpoint); err != nil {
			return d.lost(err, false)
		}
		d.stream = d.openStream()
		d.alive = now
	}
	first := d.window.send(now, func(batch *inFlight) {
		// Never waits: the queue can hold all batches that can be in flight.
		d.stream.requests <- d.request(batch)
	})
	if first {
		d.alive = now
	}
	return nil
}

func (d *driver) openStream() *appendStream {
	// Answers keep their order, so an append that waits for copies would delay others. Silence may be caused by another
	// log on the trunk, if a split has moved it to a group without a quorum.
	if d.sharing.trunks != nil && d.ack == AckQuorum && d.silences == 0 {
		return d.sharing.join(d.client, d.endpoint)
	}
	return d.client.openStream(d.endpoint)
}

func (d *driver) request(batch *inFlight) *appendMessage {
	conditions := d.client.conditions(AppendOptions{
		WriterEpoch: d.writerEpoch, Incarnation: d.producer.Incarnation(), Producer: d.id, Sequence: batch.sequence,
	})
	request := &pb.AppendRequest{Ack: d.ack.toWire(), Receipt: d.receipts}
	if d.ack != AckQuorum {
		// The node's report of missing copies has to arrive before the producer times out.
		request.TimeoutMs = wholeMilliseconds(min(d.answerTimeout(), d.deliveryTimeout) / 2)
	}
	batch.buffer.Ref()
	return &appendMessage{
		stream: &pb.AppendStreamRequest{Tag: batch.sequence},
		append: request,
		part:   &pb.AppendPart{Log: d.log, BatchCrc32C: new(batch.checksum), Conditions: conditions},
		batch:  batch.buffer,
	}
}

func (d *driver) onEvent(event streamEvent) *Error {
	switch {
	case event.broke != nil:
		err := event.broke
		// An error from the node itself applies to everything that it has not answered.
		delivered := !err.unreached && (err.Effect != EffectNone || !err.fromNode)
		return d.lost(err, delivered)
	case event.refused != nil:
		return d.onRefusal(event.tag, event.refused)
	default:
		stamp := event.appended.Stamp
		appended, err := appendedFromWire(event.appended.Part, event.appended.Position, stamp, d.endpoint)
		if err == nil {
			err = d.window.acknowledge(event.tag, appended, Receipt{event.appended.DurableOn})
		}
		if err != nil {
			return d.lost(err.at(d.endpoint), true)
		}
		d.progressed()
		d.producer.incarnation.Store(appended.Incarnation)
		d.window.maxBatches = d.maxBatches
		if stamp != nil {
			d.sharing.group = stamp.Group
			d.hints.saw(stamp.Term)
			d.client.siteOf(d.endpoint).routing.confirm(d.log, d.endpoint, stamp)
		}
		return nil
	}
}

func (d *driver) onRefusal(tag uint64, refusal *Error) *Error {
	verdict, err := d.window.refuse(tag, d.client.review(d.log, d.window.oldest(), refusal))
	switch {
	case verdict == verdictAnswered:
		d.progressed()
		return nil
	case verdict == verdictResend:
		// The other batches on the stream may have reached the log.
		return d.lost(err, true)
	case verdict == verdictCopiesMissing:
		d.window.disconnected(true)
		d.dropStream()
		d.copiesMissing = err
		d.producer.reason.Store(err)
		d.resumeAt = time.Now().Add(pauseAfter(d.attempt, false, err, rand.Float64()))
		d.attempt++
		return nil
	case verdict == verdictForgotten && d.renewable:
		d.renew()
		d.progressed()
		// The old stream would refuse the batches that are already on it.
		d.dropStream()
		return nil
	default:
		return err
	}
}

func (d *driver) progressed() {
	d.attempt, d.silences, d.copiesMissing = 0, 0, nil
	d.alive = time.Now()
	d.answered = d.alive
	d.producer.reason.Store(nil)
	d.producer.acknowledged.Store(d.window.acknowledged())
}

// Handles a lost stream. delivered: the node may have received what was sent on it. Pauses if necessary, and chooses
// the next node.
func (d *driver) lost(err *Error, delivered bool) *Error {
	d.window.disconnected(delivered)
	// The cause may be the stream or its token, unless the node has only refused this log.
	isAboutLog := err.fromNode && err.Kind != ErrNotAuthenticated
	if d.stream != nil && d.stream.trunk != nil && !isAboutLog {
		d.stream.trunk.retire()
	}
	d.dropStream()
	err = d.client.review(d.log, d.window.oldest(), err)
	if !err.Retryable {
		return err
	}
	isNewLeader := d.hints.isNewLeader(err)
	if !d.window.isIdle() {
		d.producer.reason.Store(betterReason(d.producer.reason.Load(), err))
		d.resumeAt = time.Now().Add(pauseAfter(d.attempt, isNewLeader, err, rand.Float64()))
	}
	d.attempt++
	d.endpoint = d.client.next(d.log, d.endpoint, err)
	return nil
}

// When to do something although nothing happens, and what.
func (d *driver) nextTimer() (time.Time, func() *Error) {
	at, action := time.Now().Add(maxAge), func() *Error { return nil }
	earlier := func(other time.Time, do func() *Error) {
		if other.Before(at) {
			at, action = other, do
		}
	}
	if oldest := d.window.oldest(); !oldest.IsZero() {
		earlier(oldest.Add(d.deliveryTimeout), d.onDeliveryTimeout)
	}
	switch {
	case !d.resumeAt.IsZero():
		earlier(d.resumeAt, func() *Error {
			d.resumeAt = time.Time{}
			return nil
		})
	case d.stream == nil:
	case d.window.isIdle():
		wait := idleStream
		if d.client.appendStreams.Load() > manyStreams {
			wait = idleAmongMany
		}
		earlier(d.alive.Add(wait), func() *Error {
			d.dropStream()
			return nil
		})
	default:
		earlier(d.alive.Add(d.answerTimeout()), d.onSilence)
	}
	return at, action
}

func (d *driver) answerTimeout() time.Duration {
	if d.ack != AckQuorum {
		// The node may be waiting for a slow replica.
		return answerTimeout(maxSilences)
	}
	return answerTimeout(d.silences)
}

func (d *driver) onSilence() *Error {
	// The node is still answering the batches that are ahead on the trunk.
	if trunk := d.stream.trunk; trunk != nil && trunk.answered().After(d.alive) {
		d.alive = trunk.answered()
		return nil
	}
	if left := d.client.extension(d.endpoint, d.answerTimeout()); left > 0 {
		d.alive = time.Now().Add(left - d.answerTimeout())
		return nil
	}
	err := broken(EffectUnknown, "no answer for %v", d.answerTimeout()).at(d.endpoint)
	d.silences++
	return d.lost(err, true)
}

func (d *driver) onDeliveryTimeout() *Error {
	if d.copiesMissing != nil {
		return d.copiesMissing
	}
	message := "an append was not acknowledged within %v; the producer stops, because continuing could change the order"
	err := newError(ErrDeadline, message, d.deliveryTimeout)
	if reason := d.producer.reason.Load(); reason != nil {
		err.Message += "; before that: " + reason.Message
		err.Endpoint = reason.Endpoint
	}
	return err
}

// Answers all callers with the error, including those that are still in the queue.
func (d *driver) giveUp(err *Error) {
	failure := err
	if err.Effect == EffectApplied && len(d.window.inFlight)+d.window.queue.backlog().batches > 1 {
		// That is known only of the oldest batch.
		failure = err.toSecondary(EffectUnknown)
	}
	d.producer.failure.Store(failure)
	d.window.fail(err)
}
