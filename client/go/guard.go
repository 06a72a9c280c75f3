package quorate

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"quorate/quorateadminv1"
)

const (
	// How long a node may take to name its cluster.
	nameWithin = 2 * time.Second
	// A node that ignores marks is asked again after this time, because its address may be reassigned.
	verifyAgain = 5 * time.Second
	// The shortest time between two surveys of the configured addresses.
	surveyPause = 200 * time.Millisecond
)

// What the configured addresses have shown so far.
type guardStage int

const (
	// None has answered, so the client has learned no address.
	stageSilent guardStage = iota
	// The client may have learned addresses, but has to ask for the cluster.
	stageUnasked
	// They have named the cluster, or can't.
	stageSettled
)

// Why a learned address may be called.
type addressTrust struct {
	// Its node checks the mark of each call.
	checksMarks bool
	// Its node named no other cluster at this time.
	asked time.Time
}

// Keeps a client in its cluster, although an address that a node advertises may lead to another.
//
// The first answer from a configured address gives the client its cluster's mark. Calls carry the mark, and other
// clusters refuse them. Nodes of release 0.8.0 ignore marks, so the client also asks a learned address for its cluster
// before it sends anything else there. The client moves to another cluster only if most of the configured addresses
// that answer lead there: its own has then been replaced.
type guard struct {
	client     *core
	configured map[endpoint]bool

	mu    sync.Mutex
	mark  string
	stage guardStage
	// Only grows, up to the number of nodes.
	trusted   map[endpoint]addressTrust
	surveying bool
}

func newGuard(client *core, configured []endpoint) *guard {
	g := &guard{client: client, configured: map[endpoint]bool{}, trusted: map[endpoint]addressTrust{}}
	for _, one := range configured {
		g.configured[one] = true
	}
	return g
}

// Returns the mark for a call to a node. After an error, the call must not be sent.
func (g *guard) admit(ctx context.Context, to endpoint) (string, *Error) {
	g.mu.Lock()
	mark := g.mark
	stage := g.stage
	trust := g.trusted[to]
	g.mu.Unlock()
	if g.configured[to] && len(g.configured) == 1 {
		// A single address is its own majority.
		return "", nil
	}
	if g.configured[to] || trust.checksMarks || time.Since(trust.asked) < verifyAgain {
		return mark, nil
	}
	if stage == stageUnasked {
		mark = g.settle(ctx)
	}
	if mark == "" {
		return "", nil
	}
	found := g.ask(ctx, to, mark)
	if found.err != nil {
		return "", found.err
	}
	if found.other {
		g.beginSurvey()
		return "", wrongCluster(mark, found.mark)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.trusted[to] = addressTrust{asked: time.Now()}
	return mark, nil
}

// Learns from the answer to a call that had the mark sent.
func (g *guard) observe(from endpoint, sent string, found foundCluster) {
	if found.other {
		g.beginSurvey()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case found.other:
		delete(g.trusted, from)
	case !g.configured[from]:
		if trust, ok := g.trusted[from]; ok {
			g.trusted[from] = addressTrust{checksMarks: found.mark != "", asked: trust.asked}
		}
	case found.mark == "":
		g.stage = max(g.stage, stageUnasked)
	case sent == g.mark || len(g.configured) == 1:
		// A late answer must not undo what the client has learned since the call began.
		g.adopt(found.mark)
	}
}

// The caller holds the lock.
func (g *guard) adopt(mark string) {
	if clusterIDIn(mark) != clusterIDIn(g.mark) {
		clear(g.trusted)
	}
	g.mark = mark
	g.stage = stageSettled
}

// Takes the cluster from the first configured address that names one. Returns the client's mark.
func (g *guard) settle(ctx context.Context) string {
	mark := ""
	stage := stageSilent
	g.askConfigured(ctx, "", func(found foundCluster) bool {
		mark = found.mark
		stage = stageSettled
		return mark != ""
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mark == "" && ctx.Err() == nil {
		g.mark = mark
		g.stage = stage
	}
	return g.mark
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
			g.adopt(marks[0])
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
	answer, failure := quorateadminv1.NewAdminServiceClient(node.channel).WhoAmI(shown.onto(ctx),
		&quorateadminv1.WhoAmIRequest{}, grpc.Header(&header), grpc.Trailer(&trailer), unobserved{})
	found := clusterOf(header, trailer)
	if found.mark == "" && failure != nil {
		if err := fromStatus(failure, false, to); err.Retryable {
			return foundCluster{err: err}
		}
	}
	if id := answer.GetClusterId(); found.mark == "" && len(id) == 16 {
		found.mark = fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
		found.other = expected != "" && !strings.EqualFold(found.mark, clusterIDIn(expected))
	}
	return found
}
