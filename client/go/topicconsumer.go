package quorate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// TopicConsumer works on its share of a topic's partitions. It is a [Consumer] of an ordered cursor for each of them,
// and waits out outages in the same way. A partition that is lost, or whose group is down, doesn't stop the others;
// [ConsumeOptions.OnOutage] reports it.
//
// A partition has one delivery at a time: the next one comes when the last record is acknowledged, or one is given back.
// So the records of a key stay in order even if several goroutines call [TopicConsumer.Next].
type TopicConsumer struct {
	client  *Client
	cursor  string
	options ConsumeOptions
	jobs    JobOptions
	// Identifies this worker to the leaders of the partitions.
	member [16]byte
	// Unbuffered. Waiting senders are served in order, so the partitions take turns.
	offers chan offer
	turns  turns

	// Ends when the consumer is closed.
	root  context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup
	// Closed when everything is given back.
	ended chan struct{}

	// Held while one of the program's callbacks runs. Guards failing.
	reporting sync.Mutex
	// The number of calls that are waiting out an outage.
	failing int

	mu         sync.Mutex
	partitions int
	// The consumers of the partitions that this worker has.
	consumers map[int]*Consumer
	// The first failure to deliver acknowledgements while closing.
	failure error
}

// A result for [TopicConsumer.Next].
type offer struct {
	delivery *Delivery
	err      error
}

// ConsumeTopic works on a topic in order by key. Workers with the same cursor name share its partitions evenly, and
// rebalance when one joins, is closed or dies. The partitions of a dead worker wait for the end of its lease.
//
// The options are those of [Client.Consume], with these differences:
//   - Shared and a Start at an offset are refused. Partitions that are added later start at their oldest record.
//   - It also delivers the records that compaction has kept, so there may be gaps between deliveries.
//   - MaxRecords limits a delivery. By default, the size adapts to about half a second of work.
//   - DeadLetterLog may be in any group. A record is appended there first, and then acknowledged.
//   - The callbacks run on any goroutine, one call at a time, and must not wait for the consumer.
func (c *Client) ConsumeTopic(
	ctx context.Context, name, cursor string, options ConsumeOptions,
) (*TopicConsumer, error) {
	return c.ConsumeTopicWith(ctx, name, cursor, options, JobOptions{})
}

// ConsumeTopicWith is [Client.ConsumeTopic] with settings for retries and time limits.
func (c *Client) ConsumeTopicWith(
	ctx context.Context, name, cursor string, options ConsumeOptions, jobs JobOptions,
) (*TopicConsumer, error) {
	switch {
	case options.Shared:
		return nil, newError(ErrInvalid, "a shared cursor keeps no order; the workers of a topic share its partitions")
	case options.Start.kind == placeOffset:
		return nil, newError(ErrInvalid, "an offset belongs to one partition; start with AtOldest or AtEnd")
	case cursor == "":
		return nil, newError(ErrInvalid, "a cursor has a name")
	}
	if err := cmp.Or(options.complete(), jobs.check()); err != nil {
		return nil, err
	}
	if err := c.awaitWriter(ctx, name); err != nil {
		return nil, err
	}
	found, err := c.findTopicDespiteOutage(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := c.checkTopicDeadLetterLog(ctx, found, options); err != nil {
		return nil, unusableDeadLetterLog(options.DeadLetterLog, err)
	}
	t := &TopicConsumer{
		client: c, cursor: cursor, options: options, jobs: jobs, member: NewProducerID(),
		offers: make(chan offer), ended: make(chan struct{}), consumers: map[int]*Consumer{},
	}
	if options.MaxDeliveries > 1 {
		t.turns = make(turns, 1)
	}
	if options.Start.kind == placeEnd {
		if err := t.startAtEnd(ctx, found); err != nil {
			return nil, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return nil, closedError()
	}
	t.root, t.stop = context.WithCancel(c.root)
	c.consumers[t] = struct{}{}
	c.tasks.Go(func() { t.run(found) })
	return t, nil
}

// Creates the cursors of a new group at the end. That of partition 0 comes last, and shows that the group has started.
func (t *TopicConsumer) startAtEnd(ctx context.Context, found topic) *Error {
	if exists, err := t.hasCursor(ctx, t.client, found.logName(0)); exists || err != nil {
		return err
	}
	create := func(index int) *Error { return t.ensureCursor(ctx, t.client, found, index, AtEnd()) }
	if err := forPartitions(1, found.partitions, create); err != nil {
		return err
	}
	return create(0)
}

func (t *TopicConsumer) hasCursor(ctx context.Context, client *Client, log string) (bool, *Error) {
	answer, err := client.AsLogs().describeCursors(ctx, log, t.cursor, "", Consistency{Level: Linearizable})
	switch {
	case err != nil && err.Kind != ErrCursorNotFound:
		return false, err
	case len(answer.GetCursors()) == 0:
		return false, nil
	case cursorFromWire(answer.Cursors[0]).Shared:
		return false, newError(ErrInvalid, "cursor %q of log %q is shared, so it keeps no order; use another name",
			t.cursor, log)
	}
	return true, nil
}

// Creates a partition's cursor if it is missing. A claim does that, because it needs only the permission to read.
func (t *TopicConsumer) ensureCursor(
	ctx context.Context, client *Client, found topic, index int, start CursorPlace,
) *Error {
	log, err := client.findPartition(ctx, found, index)
	if err != nil {
		return err
	}
	if log.Copying != "" {
		return broken(EffectNone, "the log %q is being restored", log.Name)
	}
	if exists, err := t.hasCursor(ctx, client, log.Name); exists || err != nil {
		return err
	}
	claimed, err := client.claim(ctx, log.Name, t.cursor, ClaimOptions{
		Worker: t.options.Worker, Lease: time.Second, Create: true, Start: start, Incarnation: log.Incarnation,
	}, workerTerms{ofTopic: true})
	if err != nil || claimed.Claim == 0 {
		return err
	}
	return client.releaseUntried(ctx, log.Name, t.cursor, claimed.Claimed)
}

func (t *TopicConsumer) run(found topic) {
	t.grow(found)
	t.client.watchTopic(t.root, found, t.grow)
	t.tasks.Wait()
	t.client.mu.Lock()
	delete(t.client.consumers, t)
	t.client.mu.Unlock()
	close(t.ended)
}

func (t *TopicConsumer) grow(found topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ; t.partitions < found.partitions; t.partitions++ {
		t.tasks.Go((&partitionWorker{TopicConsumer: t, topic: found, index: t.partitions}).run)
	}
}

// Next waits for the next records of any partition. [ErrClosed] is final. Other errors recur while their cause lasts,
// such as [ErrLogNotFound] if the topic was deleted, or [ErrCursorNotFound] if a partition's cursor was.
//
// A lost claim is no error here: [Delivery.Err] reports it, and the records are delivered again. If the context ends, no
// record is lost.
func (t *TopicConsumer) Next(ctx context.Context) (*Delivery, error) {
	for t.root.Err() == nil && ctx.Err() == nil {
		select {
		case next := <-t.offers:
			if next.err != nil {
				return nil, next.err
			}
			if delivery := next.delivery; delivery.Err() == nil {
				delivery.consumer.keeper.handOut(delivery)
				return delivery, nil
			}
		case <-t.root.Done():
		case <-ctx.Done():
		}
	}
	if t.root.Err() != nil {
		return nil, consumerClosed()
	}
	return nil, ended(ctx, EffectNone, "no records came in time")
}

// Partitions returns the partitions that this worker has or is taking over, in ascending order.
func (t *TopicConsumer) Partitions() []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.consumers))
}

// Flush is [Consumer.Flush] for all partitions of this worker.
func (t *TopicConsumer) Flush(ctx context.Context) error {
	t.mu.Lock()
	consumers := slices.Collect(maps.Values(t.consumers))
	t.mu.Unlock()
	var first error
	for _, consumer := range consumers {
		first = cmp.Or(first, consumer.Flush(ctx))
	}
	return first
}

func (t *TopicConsumer) beginToClose() { t.stop() }

// Close is [Consumer.Close] for all partitions of this worker. The other workers take them over.
func (t *TopicConsumer) Close(ctx context.Context) error {
	t.beginToClose()
	select {
	case <-t.ended:
		return t.failure
	case <-ctx.Done():
		return ended(ctx, EffectUnknown, "the last acknowledgements are still on their way")
	}
}

// Returns a callback for the outages of one caller. The program hears when the first begins, and when the last ends.
func (t *TopicConsumer) outageReporter() func(error) {
	isFailing := false
	return oneAtATime(&t.reporting, func(err error) {
		if t.options.OnOutage == nil || t.root.Err() != nil || isFailing == (err != nil) {
			return
		}
		before := t.failing
		if isFailing = err != nil; isFailing {
			t.failing++
		} else {
			t.failing--
		}
		if before == 0 || t.failing == 0 {
			t.options.OnOutage(err)
		}
	})
}

func oneAtATime[T any](lock *sync.Mutex, callback func(T)) func(T) {
	if callback == nil {
		return nil
	}
	return func(event T) {
		lock.Lock()
		defer lock.Unlock()
		callback(event)
	}
}
