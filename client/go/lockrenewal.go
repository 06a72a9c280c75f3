package quorate

import (
	"context"
	"math"
	"sync"
	"time"

	pb "quorate/internal/quoratev1"
)

const (
	// The shortest pause between two renewals of a lock.
	renewalPause = 50 * time.Millisecond
	// A timer stands still while the machine sleeps, so the age of a lease is checked at least this often.
	checkLeaseEvery = 250 * time.Millisecond
)

func (l *Lock) leaseAge() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return surelyPassed(l.requested, time.Now())
}

// The rest of the lease is for the program to stop, and for clocks that run at different rates.
func (l *Lock) timeLeft() time.Duration { return l.renewal.Lease*7/10 - l.leaseAge() }

// Runs until the lock is lost or released.
func (l *Lock) keep() {
	var renewals sync.WaitGroup
	renewals.Go(l.renew)
	for l.Err() == nil {
		l.client.sleep(l.held, min(l.timeLeft(), checkLeaseEvery))
	}
	renewals.Wait()
}

func (l *Lock) renew() {
	// Early, so that most of the lease is left to ride out an election.
	for l.client.sleep(l.held, max(l.renewal.Lease/10-l.leaseAge(), renewalPause)) {
		if err := l.renewOnce(); err != nil && !isTransient(err) && l.held.Err() == nil {
			l.end(err.withEffect(EffectNone))
		}
	}
}

// The client waits seconds for a leader that has gone silent, which a short lease can't afford. So while a renewal is
// late, every node is asked, until one of them leads.
func (l *Lock) renewOnce() *Error {
	var others sync.WaitGroup
	defer others.Wait()
	ctx, finish := context.WithCancel(l.held)
	defer finish()
	if site, err := l.client.chooseSite(writeCall(l.renewal.Log, true)); err == nil {
		for _, node := range l.client.sites[site].routing.sample(math.MaxInt) {
			others.Go(func() {
				l.renewThrough(ctx, node)
				finish()
			})
		}
	}
	requested := time.Now()
	_, err := l.client.acknowledge(ctx, l.renewal.toWire())
	switch {
	case err == nil:
		l.confirm(requested)
	case err.Kind == ErrCanceled:
		// Another node has confirmed a renewal, or the lock has ended.
		return nil
	}
	return err
}

// Asks one node at intervals, until it confirms a renewal or the context ends.
func (l *Lock) renewThrough(ctx context.Context, node endpoint) {
	c, log := l.client, l.renewal.Log
	send := unary(c, true, func(ctx context.Context, stub pb.LogServiceClient) (*pb.AcknowledgeResponse, error) {
		return stub.Acknowledge(ctx, &pb.AcknowledgeRequest{Acknowledgement: l.renewal.toWire()})
	})
	for c.sleep(ctx, l.renewal.Lease/20) {
		requested := time.Now()
		if answer, err := tryOnce(ctx, c, writeCall(log, true), node, attemptTimeout, send); err == nil {
			c.siteOf(node).routing.confirm(log, node, answer.Stamp)
			l.confirm(requested)
			return
		}
	}
}

// Notes that the cluster has accepted a renewal that was sent at this time.
func (l *Lock) confirm(requested time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if requested.After(l.requested) {
		l.requested = requested
	}
}
