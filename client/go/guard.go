package quorate

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"quorate/quorateadminv1"
)

const (
	// How long a node may take to name its cluster.
	nameWithin = 2 * time.Second
	// The shortest time between two surveys of the configured addresses.
	surveyPause = 200 * time.Millisecond
)

// Keeps a client in its cluster, although an address that a node advertises may lead to another.
//
// The first answer from a configured address gives the client its cluster's mark. Calls carry the mark, and other
// clusters refuse them. The client moves to another cluster only if most of the configured addresses that answer lead
// there: its own has then been replaced.
type guard struct {
	client     *core
	configured map[endpoint]bool
	balancer   balancer

	mu        sync.Mutex
	mark      string
	surveying bool
}

func newGuard(client *core, configured []endpoint) *guard {
	g := &guard{client: client, configured: map[endpoint]bool{}}
	g.balancer.guard = g
	for _, one := range configured {
		g.configured[one] = true
	}
	return g
}

// The mark for a call to a node. Empty if the node may belong to any cluster.
func (g *guard) markFor(to endpoint) string {
	if g.configured[to] && len(g.configured) == 1 {
		// A single address is its own majority.
		return ""
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mark
}

// Learns from the answer to a call that had the mark sent.
func (g *guard) observe(from endpoint, sent string, found foundCluster) {
	if found.other {
		g.beginSurvey()
		return
	}
	if !g.configured[from] || found.mark == "" {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// A late answer must not undo what the client has learned since the call began.
	if sent == g.mark || len(g.configured) == 1 {
		g.mark = found.mark
	}
}

// The survey runs in the background, because it may take longer than any call may wait.
func (g *guard) beginSurvey() {
	g.mu.Lock()
	running := g.surveying
	mark := g.mark
	g.surveying = true
	g.mu.Unlock()
	if running {
		return
	}
	g.client.spawn(func() {
		g.survey(mark)
		g.client.sleep(g.client.root, surveyPause)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.surveying = false
	})
}

// Moves to another cluster if most of the configured addresses that answer lead there.
func (g *guard) survey(mark string) {
	answers := 0
	others := map[string][]string{}
	g.askConfigured(g.client.root, mark, func(found foundCluster) bool {
		answers++
		id := clusterIDIn(found.mark)
		if found.other {
			others[id] = append(others[id], found.mark)
		}
		return 2*len(others[id]) > len(g.configured)
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, marks := range others {
		if 2*len(marks) > answers {
			g.mark = marks[0]
		}
	}
}

// Asks all configured addresses at once, and passes their answers to isEnough until it returns true.
func (g *guard) askConfigured(ctx context.Context, expected string, isEnough func(foundCluster) bool) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan foundCluster, len(g.configured))
	for to := range g.configured {
		asking.Go(func() { answers <- g.ask(ctx, to, expected) })
	}
	for range g.configured {
		if found := <-answers; found.err == nil && isEnough(found) {
			return
		}
	}
}

// Asks a node for its cluster. Errors have no effect.
func (g *guard) ask(ctx context.Context, to endpoint, expected string) foundCluster {
	ctx, cancel := context.WithTimeout(ctx, nameWithin)
	defer cancel()
	shown, err := g.client.siteOf(to).connections.security.show(to)
	if err != nil {
		return foundCluster{err: err}
	}
	node, err := g.client.siteOf(to).connections.connect(ctx, to)
	if err != nil {
		return foundCluster{err: err}
	}
	shown.mark = expected
	var header, trailer metadata.MD
	_, failure := quorateadminv1.NewAdminServiceClient(node.channel).WhoAmI(shown.onto(ctx),
		&quorateadminv1.WhoAmIRequest{}, grpc.Header(&header), grpc.Trailer(&trailer), unobserved{})
	found := clusterOf(header, trailer)
	if found.mark == "" && failure != nil {
		if err := fromStatus(failure, false, to); err.Retryable {
			return foundCluster{err: err}
		}
	}
	return found
}
