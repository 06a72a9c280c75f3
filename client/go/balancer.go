package quorate

import (
	"sync"
	"time"
)

const (
	// With this header, a node that doesn't lead refuses a write and names the leader, instead of forwarding it.
	redirectHeader = "quorate-redirect"
	// The header of the answer to a forwarded write: the address of the leader.
	forwardedHeader = "quorate-forwarded-to"
	// The shortest time between two probes of a leader's address.
	leaderProbePause = 10 * time.Second
)

// Finds out whether the client can reach nodes only through its configured addresses, as behind a load balancer.
//
// A client normally asks for redirects, and calls leaders at the addresses that they advertise. If such an address
// fails before any has answered, the client keeps to a configured address, and lets the node there forward its writes.
// A leader may merely have been down. So the client probes the leaders that forwarded answers name, and returns to
// redirects when one of them answers.
type balancer struct {
	guard *guard

	mu sync.Mutex
	// An address that is not configured has answered. This is final.
	reachesNodes bool
	// Such an address has failed, and no configured one has since.
	missedNode bool
	// The configured address that has answered last.
	entrance endpoint
	probed   time.Time
}

// Whether nodes should forward the client's writes, instead of redirecting them.
func (b *balancer) needsForwarding() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.missedNode && !b.reachesNodes
}

// The address to call for a node, if any node will do.
func (b *balancer) reachable(to endpoint) endpoint {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.missedNode && !b.reachesNodes && !b.guard.configured[to] && b.entrance.hostPort != "" {
		return b.entrance
	}
	return to
}

// Records that there is no connection to an address. If the entrance fails, the other nodes may be all that is left.
func (b *balancer) missed(to endpoint) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.missedNode = !b.guard.configured[to]
}

// Records an answer of the client's cluster. forwardedTo is the value of its header of that name.
func (b *balancer) answered(from endpoint, forwardedTo []string) {
	b.mu.Lock()
	if !b.guard.configured[from] {
		b.reachesNodes = true
		b.mu.Unlock()
		return
	}
	b.entrance = from
	isDue := len(forwardedTo) > 0 && time.Since(b.probed) >= leaderProbePause
	if isDue {
		b.probed = time.Now()
	}
	b.mu.Unlock()
	if isDue {
		b.guard.client.spawn(func() { b.probe(forwardedTo[0], from) })
	}
}

func (b *balancer) probe(address string, namedBy endpoint) {
	leader, err := parseEndpoint(address, namedBy.secure)
	if err != nil {
		return
	}
	leader.site = namedBy.site
	found := b.guard.ask(b.guard.client.root, leader, b.guard.markFor(leader))
	if found.mark != "" && !found.other {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.reachesNodes = true
	}
}
