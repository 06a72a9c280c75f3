package quorate

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// This many records without a key go to one partition before the next has its turn, so that they share batches.
const unkeyedRun = 64

// TopicProducer appends each record to the partition of its key ([PartitionFor]), exactly once and in order. It has a
// [Producer] for each partition: after an append has failed, the later ones to that partition fail too.
//
// It notices added partitions within a few seconds. Keys then move to other partitions, as in Kafka.
//
// All methods may be called from several goroutines.
type TopicProducer struct {
	client  *Client
	options ProducerOptions
	trunks  *trunks
	// Ends the checks for added partitions.
	stop context.CancelFunc

	mu        sync.Mutex
	topic     topic
	producers map[int]*Producer
	// Counts the records without a key, from a random start.
	unkeyed uint32
	closed  bool
}

// Sent is the future result of [TopicProducer.Send]. The offsets are those in the partition.
type Sent struct {
	*Ticket
	Partition int
}

// NewTopicProducer looks up a topic and opens a producer for it. The options apply to each partition, and can't include
// an id, a sequence or an incarnation, which belong to one log. If the topic was fenced, they need the writer epoch that
// [Client.Fence] has returned.
func (c *Client) NewTopicProducer(ctx context.Context, name string, options ProducerOptions) (*TopicProducer, error) {
	if options.ID != (ProducerID{}) || options.Incarnation != 0 {
		return nil, newError(ErrInvalid, "ID and Incarnation belong to one log; use NewProducer")
	}
	if err := options.complete(); err != nil {
		return nil, err
	}
	found, err := c.findTopicDespiteOutage(ctx, name)
	if err != nil {
		return nil, err
	}
	watching, stop := context.WithCancel(c.root)
	p := &TopicProducer{
		client: c.AsLogs(), options: options, stop: stop, topic: found, producers: map[int]*Producer{},
		unkeyed: rand.Uint32(), trunks: &trunks{joinable: map[trunkKey]*trunk{}},
	}
	if !c.spawn(func() { c.watchTopic(watching, found, p.grow) }) {
		stop()
		return nil, closedError()
	}
	return p, nil
}

func (p *TopicProducer) grow(grown topic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.topic = grown
}

// Send accepts a record like [Producer.Append]. A record without a key goes to any partition. All errors have
// EffectNone.
func (p *TopicProducer) Send(ctx context.Context, record Record) (Sent, error) {
	p.mu.Lock()
	known := p.topic
	index := PartitionFor(record.Key, known.partitions)
	if record.Key == nil {
		p.unkeyed++
		index = int(p.unkeyed/unkeyedRun) % known.partitions
	}
	producer := p.producers[index]
	p.mu.Unlock()
	if record.Key == nil && known.needsKeys() {
		return Sent{}, newError(ErrInvalid, "the topic %q is compacted, so each record needs a key", known.first.Name)
	}
	if producer == nil {
		var err *Error
		if producer, err = p.open(ctx, known, index); err != nil {
			return Sent{}, err.withEffect(EffectNone)
		}
	}
	ticket, err := producer.Append(ctx, record)
	return Sent{ticket, index}, err
}

func (p *TopicProducer) open(ctx context.Context, known topic, index int) (*Producer, *Error) {
	log, err := p.client.awaitPartition(ctx, known, index)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, newError(ErrClosed, "the producer was closed")
	}
	if producer := p.producers[index]; producer != nil {
		return producer, nil
	}
	// With an incarnation this makes no call, so other partitions don't wait for the lock.
	options := p.options
	options.Incarnation = log.Incarnation
	producer, err := p.client.openProducer(ctx, log.Name, options, sharing{p.trunks, log.Group})
	if err == nil {
		p.producers[index] = producer
	}
	return producer, err
}

// Flush waits until all earlier records are answered. It returns an error if an append has failed in any partition.
func (p *TopicProducer) Flush(ctx context.Context) error { return p.each(ctx, (*Producer).Flush) }

// Close is like [TopicProducer.Flush], and closes the producer.
func (p *TopicProducer) Close(ctx context.Context) error {
	p.stop()
	p.mu.Lock()
	p.closed = true
	for _, producer := range p.producers {
		producer.beginToClose()
	}
	p.mu.Unlock()
	return p.each(ctx, (*Producer).Close)
}

func (p *TopicProducer) each(ctx context.Context, step func(*Producer, context.Context) error) error {
	p.mu.Lock()
	producers := slices.Collect(maps.Values(p.producers))
	p.mu.Unlock()
	var first error
	for _, producer := range producers {
		first = cmp.Or(first, step(producer, ctx))
	}
	return first
}
