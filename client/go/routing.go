package quorate

import (
	"math/rand/v2"
	"sync"
	"time"

	pb "quorate/internal/quoratev1"
)

const (
	// Maximum number of nodes that are remembered in addition to the configured ones. Clusters have fewer; this limits
	// what wrong hints can do.
	maxLearned = 64
	// Maximum number of logs whose leader and level are remembered. When there are more, the client forgets all and
	// learns them again, which costs one redirect for each log.
	maxLeaders = 65_536
)

type knownLeader struct {
	endpoint endpoint
	// 0 if the term is not known.
	term uint64
}

// What the client knows about nodes and leaders. It learns that from errors and read headers, and never makes a
// call only to find out. No I/O.
type routing struct {
	mu sync.Mutex
	// The configured ones first. Never empty.
	replicas   replicas
	configured int
	leaders    map[string]knownLeader
	// The logs' own levels, as seen in answers. Only the choice of a replica depends on them, so a wrong one
	// costs no more than a detour.
	levels map[string]ReadLevel
	// The leader of the log that was written last: the best guess for a log without a known leader.
	latest *endpoint
	// Addresses that led to another cluster. Hints to them are ignored until they answer, so that the client tries each
	// node in turn: it may know the leader by another address.
	foreign map[endpoint]bool
	// The configured nodes speak TLS, and so do all others.
	secure bool
	// That of all its endpoints.
	site int
	// Where the last call that ran out of time would have continued. The guess if there is no other.
	resumeAt *endpoint
}

func newRouting(endpoints []endpoint, zone string) *routing {
	r := &routing{
		configured: len(endpoints),
		site:       endpoints[0].site,
		leaders:    map[string]knownLeader{},
		foreign:    map[endpoint]bool{},
		levels:     map[string]ReadLevel{},
		replicas:   replicas{zone: zone},
	}
	for _, endpoint := range endpoints {
		r.replicas.add(endpoint)
		r.secure = r.secure || endpoint.secure
	}
	// Clients that start together don't all begin at the same replica.
	r.replicas.turn = rand.IntN(len(endpoints))
	return r
}

// Where to write to a log: its leader, or the best guess.
func (r *routing) writer(log string) endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.leaders[log]; ok {
		return known.endpoint
	}
	if r.latest != nil {
		return *r.latest
	}
	if r.resumeAt != nil {
		return *r.resumeAt
	}
	return r.replicas.all[0].endpoint
}

// Sets the node that is tried first while no leader is known.
func (r *routing) resume(at endpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resumeAt = &at
}

// Up to count nodes, chosen at random.
func (r *routing) sample(count int) []endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.replicas.all
	var chosen []endpoint
	for _, at := range rand.Perm(len(all))[:min(count, len(all))] {
		chosen = append(chosen, all[at].endpoint)
	}
	return chosen
}

// Whether there is a guess at all.
func (r *routing) knowsLeader(log string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.leaders[log]
	return ok || r.latest != nil
}

// The log's own level, if it is known.
func (r *routing) level(log string) (ReadLevel, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	level, ok := r.levels[log]
	return level, ok
}

// Remembers the log's own level.
func (r *routing) learnLevel(log string, level ReadLevel) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.levels[log]; !known && len(r.levels) >= maxLeaders {
		clear(r.levels)
	}
	r.levels[log] = level
}

// Where a read goes, and which probes to send.
func (r *routing) reader(route Route, requested Consistency, failed *endpoint) (endpoint, []probe) {
	r.mu.Lock()
	defer r.mu.Unlock()
	chosen := r.replicas.choose(route, requested, failed)
	return chosen, r.replicas.due(route, time.Now())
}

// Records that a replica has answered a read. roundTrip is 0 if the replica had to wait.
func (r *routing) answered(at endpoint, roundTrip time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.foreign, at)
	r.replicas.answered(at, roundTrip, time.Now())
}

// Records that a replica could not serve a read.
func (r *routing) failed(at endpoint, why fault, requested Consistency) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.replicas.failed(at, why, requested, time.Now(), rand.Float64())
}

// Records the result of a probe: the round trip, or 0 if it failed, and the zone of the replica.
func (r *routing) probed(at endpoint, roundTrip time.Duration, zone string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if roundTrip > 0 {
		r.replicas.locate(at, zone)
	}
	r.replicas.probed(at, roundTrip, time.Now(), rand.Float64())
}

// Records whether a node is drained.
func (r *routing) setDrained(at endpoint, drained bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if one := r.replicas.find(at); one != nil {
		one.drained = time.Time{}
		if drained {
			one.drained = time.Now()
		}
	}
}

// Whether a node is neither drained nor ejected.
func (r *routing) isInUse(at endpoint) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	one := r.replicas.find(at)
	return one != nil && one.drained.IsZero() && one.ejection == nil
}

// The node after the one that failed; after the last one, the first.
func (r *routing) after(failed endpoint) endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.replicas.all
	for at := range all {
		if all[at].endpoint == failed {
			return all[(at+1)%len(all)].endpoint
		}
	}
	return all[0].endpoint
}

// Remembers a leader and returns its address. false if a later leader is known, or if the address leads to another
// cluster.
func (r *routing) learn(log string, hint *Leader) (endpoint, bool) {
	if hint == nil {
		return endpoint{}, false
	}
	// Nodes don't say whether they speak TLS.
	leader, err := parseEndpoint(hint.Address, r.secure)
	if err != nil {
		return endpoint{}, false
	}
	leader.site = r.site
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leaders[log].term > hint.Term || r.foreign[leader] {
		return endpoint{}, false
	}
	if r.replicas.find(leader) == nil && len(r.replicas.all) < r.configured+maxLearned {
		r.replicas.add(leader)
	}
	r.set(log, knownLeader{leader, hint.Term})
	return leader, true
}

// Records that a node accepted a write in this term, so it leads.
func (r *routing) confirm(log string, at endpoint, stamp *pb.Stamp) {
	if stamp == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.foreign, at)
	known, ok := r.leaders[log]
	if !ok || known.term < stamp.Term || known.term == stamp.Term && known.endpoint != at {
		r.set(log, knownLeader{at, stamp.Term})
	}
}

// Records that an address leads to another cluster.
func (r *routing) foundForeign(at endpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.replicas.find(at) != nil {
		r.foreign[at] = true
	}
}

// Records that a node does not lead the log, or can't be reached.
func (r *routing) forget(log string, at endpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.leaders[log]; ok && known.endpoint == at {
		delete(r.leaders, log)
	}
	if r.latest != nil && *r.latest == at {
		r.latest = nil
	}
	if r.resumeAt != nil && *r.resumeAt == at {
		r.resumeAt = nil
	}
}

func (r *routing) set(log string, leader knownLeader) {
	r.latest = &leader.endpoint
	if _, known := r.leaders[log]; !known && len(r.leaders) >= maxLeaders {
		clear(r.leaders)
	}
	r.leaders[log] = leader
}

// nil for a hint without an address, which can't be followed.
func leaderFromWire(hint *pb.LeaderHint) *Leader {
	if hint.GetHostPort() == "" {
		return nil
	}
	return &Leader{hint.NodeId, hint.HostPort, hint.Term}
}
