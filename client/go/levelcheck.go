package quorate

import (
	"context"
	"sync"

	"quorate/quorateadminv1"
)

// The format level that has everything that this client uses. A node below it would silently ignore some fields.
const requiredLevel = 16

// Asks a node for its format level before the first call on a connection. Only a success is remembered, because a
// node's level rises while the connection lasts.
type levelCheck struct {
	mu sync.Mutex
	// The handshake whose node has passed ([line.handshakes]). gRPC reconnects automatically, perhaps to another node.
	passed uint64
	// The request that concurrent calls share. nil: there is none.
	pending *levelRequest
}

type levelRequest struct {
	done chan struct{}
	// These are set when done is closed.
	err *Error
	// The call that sent the request has ended, so err says nothing about the node.
	isAbandoned bool
}

// Returns why a call must not be sent on this connection.
func (c *connection) checkLevel(ctx context.Context, to endpoint, shown shown) *Error {
	check := &c.level
	for {
		handshake := c.line.handshakes.Load()
		check.mu.Lock()
		if check.passed == handshake {
			check.mu.Unlock()
			return nil
		}
		request := check.pending
		if request == nil {
			request = &levelRequest{done: make(chan struct{})}
			check.pending = request
			check.mu.Unlock()
			check.finish(handshake, c.askLevel(ctx, to, shown), ctx.Err() != nil)
			return request.err
		}
		check.mu.Unlock()
		select {
		case <-request.done:
			if request.err != nil && !request.isAbandoned {
				return request.err
			}
		case <-ctx.Done():
			return newError(ErrDeadline, "no answer in time")
		}
	}
}

func (l *levelCheck) finish(handshake uint64, err *Error, isAbandoned bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.passed = handshake
	}
	l.pending.err = err
	l.pending.isAbandoned = isAbandoned
	close(l.pending.done)
	l.pending = nil
}

func (c *connection) askLevel(ctx context.Context, to endpoint, shown shown) *Error {
	admin := quorateadminv1.NewAdminServiceClient(c.channel)
	answer, failure := admin.WhoAmI(shown.onto(ctx), &quorateadminv1.WhoAmIRequest{})
	if failure != nil {
		err := shown.checkRefusal(fromStatus(failure, false, to))
		// A node that lacks the RPC is too old as well.
		if err.Kind != ErrUnsupported || err.fromNode {
			return err.withEffect(EffectNone)
		}
	}
	if answer.GetFormatLevel() < requiredLevel {
		return newError(ErrUnsupported, "this node runs an earlier release than this client, or does not serve "+
			"format level %d; finish the cluster's upgrade first", requiredLevel)
	}
	return nil
}
