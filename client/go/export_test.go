package quorate

import (
	"context"
	"time"
)

// RequiredLevel is the lowest format level that the client accepts.
const RequiredLevel = requiredLevel

// Unpack returns the plain batch.
var Unpack = unpack

// Meaning shows tests what the client knows about a kind.
func Meaning(kind Kind) (name string, retryable bool, effect Effect) {
	known := meanings[kind]
	return known.name, known.retryable, known.effect
}

// SharingProducers opens producers that share trunks like those of a topic, as if the log were in each of these groups.
func (c *Client) SharingProducers(ctx context.Context, log string, groups []uint32) ([]*Producer, error) {
	shared := &trunks{joinable: map[trunkKey]*trunk{}}
	var producers []*Producer
	for _, group := range groups {
		producer, err := c.openProducer(ctx, log, ProducerOptions{TargetBatchBytes: 30}, sharing{shared, group})
		if err != nil {
			return nil, err
		}
		producers = append(producers, producer)
	}
	return producers, nil
}

// After is the delay after so many attempts, with a jitter from 0 to 1.
func (r RetryDelay) After(attempts int, jitter float64) time.Duration {
	return r.after(attempts, jitter)
}

// AppendStreams counts the open append streams.
func (c *Client) AppendStreams() int64 { return c.appendStreams.Load() }

// ScheduleName is empty if the log can't have a schedule.
func ScheduleName(log string) string {
	name, _ := scheduleName(log)
	return name
}
