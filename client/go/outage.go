package quorate

import (
	"sync"
	"time"
)

// Calls that fail for less than this are no outage. It is longer than the election of a leader usually takes.
const outageAfter = 2 * time.Second

// Follows the failures of a worker's calls, and reports when an outage begins and when it ends. Clients outside of
// workers have nil, which does nothing.
type outage struct {
	// nil: the program has no callback.
	report func(error)

	mu sync.Mutex
	// When the first failed attempt began. Zero while calls succeed.
	since time.Time
	// A write has failed. Replicas serve reads without a quorum, so only a write can show that the outage is over.
	writes   bool
	reported bool
	closed   bool
}

// Notes a failed attempt that is about to be repeated. Returns an error instead if the worker was closed.
func (o *outage) failed(err *Error, write bool, began time.Time) *Error {
	if o == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return consumerClosed().withEffect(err.Effect)
	}
	if o.since.IsZero() {
		o.since = began
	}
	o.writes = o.writes || write
	if !o.reported && o.report != nil && time.Since(o.since) >= outageAfter {
		o.reported = true
		o.report(err)
	}
	return nil
}

// Notes that a node has carried out a call, or has refused it permanently.
func (o *outage) answered(write bool) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || o.writes && !write {
		return
	}
	if o.reported {
		o.report(nil)
	}
	o.since, o.writes, o.reported = time.Time{}, false, false
}

// Ends the reports, and the retries of calls that are still running.
func (o *outage) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
}
