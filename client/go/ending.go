package quorate

import (
	"context"
	"time"
)

const (
	// How long closing a producer waits for the log to forget it. Longer than a quorum that works well needs to answer.
	endWait = 250 * time.Millisecond
	// How long to keep trying in the background. Nothing depends on it.
	endTry = 5 * time.Second
)

// Makes a log forget a producer whose id this client has chosen. If it fails, the log forgets the producer after a day.
// The returned channel is closed when it is over.
//
// Allowed only if all appends of the producer are answered and no copy of the first one is still on its way: the log
// would append that copy again.
func (c *Client) endInBackground(log string, id ProducerID, incarnation uint64) <-chan struct{} {
	over := make(chan struct{})
	c.mu.Lock()
	c.ending[over] = struct{}{}
	c.mu.Unlock()
	finish := func() {
		c.mu.Lock()
		delete(c.ending, over)
		c.mu.Unlock()
		close(over)
	}
	running := c.spawn(func() {
		defer finish()
		ctx, cancel := context.WithTimeout(c.root, endTry)
		defer cancel()
		// Nobody needs the result.
		_, _ = c.endProducer(ctx, log, id, incarnation)
	})
	if !running {
		finish()
	}
	return over
}

// Waits a moment until all producers are ended.
func (c *Client) waitForEnding() {
	timer := time.NewTimer(endWait)
	defer timer.Stop()
	c.mu.Lock()
	pending := make([]chan struct{}, 0, len(c.ending))
	for over := range c.ending {
		pending = append(pending, over)
	}
	c.mu.Unlock()
	for _, over := range pending {
		select {
		case <-over:
		case <-timer.C:
			return
		}
	}
}
