package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Kafka Streams' default with exactly-once processing.
const commitInterval = 100 * time.Millisecond

// A producer of a typical load. If it has a transactional id, it commits at every commitInterval.
type eventProducer struct {
	client        *kgo.Client
	transactional bool
	// When the open transaction began. Zero if none is open.
	began time.Time
}

func (p *eventProducer) produce(record *kgo.Record) {
	if p.transactional && p.began.IsZero() {
		check(p.client.BeginTransaction())
		p.began = time.Now()
	}
	p.client.Produce(ctx, record, checked)
	if p.transactional && time.Since(p.began) >= commitInterval {
		p.finish()
	}
}

// Waits until all records are acknowledged, and commits the open transaction.
func (p *eventProducer) finish() {
	check(p.client.Flush(ctx))
	if !p.began.IsZero() {
		check(p.client.EndTransaction(ctx, kgo.TryCommit))
		p.began = time.Time{}
	}
}
