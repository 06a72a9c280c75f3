package quorate

import (
	"context"
	"sync"
	"time"
)

// The trunks of a topic's producers, by node and group. A node answers a stream in order, so each group has its own:
// one without a quorum delays no other.
type trunks struct {
	// Also guards the state of each trunk.
	mu       sync.Mutex
	joinable map[trunkKey]*trunk
}

type trunkKey struct {
	to    endpoint
	group uint32
}

// Where a producer finds its trunk. The zero value means that it opens streams of its own.
type sharing struct {
	trunks *trunks
	// The group of the producer's log, as last reported.
	group uint32
}

// An append stream that several producers share, so that the leader receives their batches together. Each producer has
// a branch, which behaves like a stream of its own: it gets the answers to its requests, and then the trunk's end.
type trunk struct {
	all    *trunks
	key    trunkKey
	stream *appendStream
	// Done when the stream has ended or has no branch left.
	ctx  context.Context
	stop context.CancelFunc
	// Keeps the requests on the stream in the order of their tags.
	sending sync.Mutex

	branches map[*appendStream]struct{}
	// Oldest first.
	unanswered []branchRequest
	// The number of answers so far, which is the tag of the next one.
	answers    uint64
	lastAnswer time.Time
}

type branchRequest struct {
	branch *appendStream
	// The tag that the producer gave it.
	tag uint64
}

// Returns a branch of the group's trunk to a node, and opens the trunk if necessary.
func (s sharing) join(c *Client, to endpoint) *appendStream {
	s.trunks.mu.Lock()
	defer s.trunks.mu.Unlock()
	key := trunkKey{to, s.group}
	t := s.trunks.joinable[key]
	running := true
	if t == nil {
		t = &trunk{all: s.trunks, key: key, stream: c.openStream(to), branches: map[*appendStream]struct{}{}}
		t.ctx, t.stop = context.WithCancel(c.root)
		s.trunks.joinable[key] = t
		running = c.spawn(t.receive)
	}
	ctx, cancel := context.WithCancel(t.ctx)
	branch := newAppendStream(to, cancel)
	branch.trunk = t
	if !running || !c.spawn(func() { t.forward(ctx, branch) }) {
		branch.events <- streamEvent{broke: closedError()}
		return branch
	}
	t.branches[branch] = struct{}{}
	// Separate from forward, which may be waiting for a stream that ends only when its last branch has left.
	context.AfterFunc(ctx, func() { t.leave(branch) })
	return branch
}

func (t *trunk) forward(ctx context.Context, branch *appendStream) {
	defer branch.cancel()
	for {
		select {
		case request, more := <-branch.requests:
			if !more {
				return
			}
			t.send(ctx, branch, request)
		case <-ctx.Done():
			return
		}
	}
}

func (t *trunk) send(ctx context.Context, branch *appendStream, request *appendMessage) {
	t.sending.Lock()
	defer t.sending.Unlock()
	t.all.mu.Lock()
	// Checked under the lock, so that nothing is sent after leave has closed the stream.
	if ctx.Err() != nil {
		t.all.mu.Unlock()
		return
	}
	tag := t.answers + uint64(len(t.unanswered))
	t.unanswered = append(t.unanswered, branchRequest{branch, request.stream.Tag})
	t.all.mu.Unlock()
	request.stream.Tag = tag
	select {
	case t.stream.requests <- request:
	case <-t.ctx.Done():
	}
}

func (t *trunk) receive() {
	defer t.stop()
	for {
		select {
		case event := <-t.stream.events:
			if !t.passOn(event) {
				return
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// Returns whether more events can follow. It never waits: a branch's queue can hold all its answers and the end.
func (t *trunk) passOn(event streamEvent) bool {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if event.broke == nil && (len(t.unanswered) == 0 || event.tag != t.answers) {
		event.broke = broken(EffectUnknown, "the node answered an append out of order").at(t.key.to)
	}
	if event.broke != nil {
		t.retireLocked()
		for branch := range t.branches {
			// A copy, because producers add to their errors.
			branch.events <- streamEvent{broke: new(*event.broke)}
		}
		return false
	}
	oldest := t.unanswered[0]
	t.unanswered = t.unanswered[1:]
	t.answers++
	t.lastAnswer = time.Now()
	event.tag = oldest.tag
	oldest.branch.events <- event
	return true
}

func (t *trunk) leave(branch *appendStream) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	delete(t.branches, branch)
	if len(t.branches) > 0 {
		return
	}
	t.retireLocked()
	t.stop()
	if len(t.unanswered) == 0 {
		t.stream.finish()
	} else {
		t.stream.cancel()
	}
}

// Makes producers that join later open a new stream, which presents the current token.
func (t *trunk) retire() {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.retireLocked()
}

func (t *trunk) retireLocked() {
	if t.all.joinable[t.key] == t {
		delete(t.all.joinable, t.key)
	}
}

// When the node last answered any producer on the trunk.
func (t *trunk) answered() time.Time {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	return t.lastAnswer
}
