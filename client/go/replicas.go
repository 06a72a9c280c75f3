package quorate

import (
	"slices"
	"time"
)

// Route says which replicas reads go to. Every replica can serve every read.
type Route int

const (
	// RouteDefault: linearizable reads go to the leader, which answers them fastest, and all others to each
	// replica in turn.
	RouteDefault Route = iota
	// RouteLeader: all reads go to the leader.
	RouteLeader
	// RouteAny: all reads go to each replica in turn.
	RouteAny
	// RouteNearest: all reads go to a replica in the client's own zone ([Options.Zone]) that works and is not much
	// slower than the others, or else to the one with the shortest round trip. For replicas in several locations.
	RouteNearest
)

const (
	// Weight of a new measurement in the average round trip.
	weight = 0.3
	// RouteNearest measures each replica again after this long.
	measureEvery = 10 * time.Second
	// A slow replica is measured again after this long.
	slowEvery = time.Second
	// A drained replica is probed this often.
	drainedEvery = 2 * time.Second
	// A replica is slow if its round trip is this many times that of the best replica...
	slowFactor = 4
	// ...and longer by this much. Smaller differences are no reason to send it no reads.
	slowMargin = 50 * time.Millisecond
	// Time of the first ejection. It doubles with each further one in a row.
	ejected = 250 * time.Millisecond
	// Longest time until the next probe.
	ejectedMax = 15 * time.Second
)

// Why a replica is ejected: it did not answer or is stopping (down), or it could not prove the staleness bound
// missed.
type fault struct {
	down   bool
	missed time.Duration
}

// Whether it matters for a read with this consistency.
func (f fault) concerns(requested Consistency) bool {
	bound, limited := requested.bound()
	return f.down || limited && bound <= f.missed
}

// Whether it excludes more reads than the known reason.
func (f fault) exceeds(known fault) bool {
	return !known.down && (f.down || f.missed > known.missed)
}

type ejection struct {
	why fault
	// When the next probe is due.
	until time.Time
	// The consistency that the replica could not meet.
	requested Consistency
}

type replica struct {
	endpoint endpoint
	// Moving average, and the time of the last measurement. 0 if there is none.
	roundTrip time.Duration
	measured  time.Time
	// Failures in a row.
	failures int
	ejection *ejection
	probing  bool
	// When it last reported that it is drained. Zero: it is in use.
	drained time.Time
	// Whether it is in the client's zone, and whether it was asked.
	here, located bool
}

// A probe to send. Pass its result to [replicas.probed].
type probe struct {
	endpoint endpoint
	required Consistency
}

// Which replica a read goes to, depending on how each has worked lately. No I/O: time and random numbers are
// arguments.
//
// A replica that is down or too stale for a read is ejected: reads go elsewhere until it has answered a probe,
// which requests exactly what the replica could not serve. A stale replica is ejected only for reads that need as
// much freshness. A replica that is much slower than the others gets no reads either while there are others.
// Probes are sent only while there are reads. If all replicas are ejected, the read goes to the one whose probe is
// due first, because an error from a node is more useful than one from the client.
//
// A drained replica gets reads only if no other one works, until a probe finds that the drain has ended.
type replicas struct {
	// Only grows.
	all  []replica
	turn int
	// The client's.
	zone string
}

func (r *replicas) add(at endpoint) { r.all = append(r.all, replica{endpoint: at}) }

func (r *replicas) find(at endpoint) *replica {
	for n := range r.all {
		if r.all[n].endpoint == at {
			return &r.all[n]
		}
	}
	return nil
}

// Where the next read goes. Not to the one that failed, unless there is no other replica.
func (r *replicas) choose(route Route, requested Consistency, failed *endpoint) endpoint {
	r.turn++
	var best *replica
	for n := range r.all {
		// Replicas that are equally good take turns.
		next := &r.all[(r.turn+n)%len(r.all)]
		if failed != nil && next.endpoint == *failed && len(r.all) > 1 {
			continue
		}
		if best == nil || r.better(next, best, route, requested) {
			best = next
		}
	}
	return best.endpoint
}

// Whether a read goes to a rather than to b, which is earlier in turn.
func (r *replicas) better(a, b *replica, route Route, requested Consistency) bool {
	outA := a.ejection != nil && a.ejection.why.concerns(requested)
	outB := b.ejection != nil && b.ejection.why.concerns(requested)
	if outA != outB {
		return outB
	}
	if outA {
		return a.ejection.until.Before(b.ejection.until)
	}
	if a.drained.IsZero() != b.drained.IsZero() {
		return a.drained.IsZero()
	}
	if slowA, slowB := r.isSlow(a), r.isSlow(b); slowA != slowB {
		return slowB
	}
	if route == RouteNearest && a.here != b.here {
		return a.here
	}
	if route != RouteNearest || a.roundTrip == 0 {
		return false
	}
	return b.roundTrip == 0 || a.roundTrip < b.roundTrip
}

// Whether it is much slower than the best replica that works.
func (r *replicas) isSlow(one *replica) bool {
	if one.roundTrip == 0 {
		return false
	}
	best := one.roundTrip
	for n := range r.all {
		if other := &r.all[n]; other.ejection == nil && other.roundTrip > 0 {
			best = min(best, other.roundTrip)
		}
	}
	return one.roundTrip > best*slowFactor && one.roundTrip > best+slowMargin
}

// The probes to send now. Each is returned once.
func (r *replicas) due(route Route, now time.Time) []probe {
	var due []probe
	for n := range r.all {
		one := &r.all[n]
		older := func(than time.Duration) bool { return one.roundTrip == 0 || now.Sub(one.measured) >= than }
		required := Consistency{Level: Eventual}
		switch {
		case one.probing:
			continue
		case one.ejection != nil:
			if one.ejection.until.After(now) {
				continue
			}
			required = one.ejection.requested
		case !one.drained.IsZero() && now.Sub(one.drained) >= drainedEvery:
		case r.isSlow(one) && older(slowEvery):
		case route == RouteNearest && (older(measureEvery) || r.zone != "" && !one.located):
		default:
			continue
		}
		one.probing = true
		due = append(due, probe{one.endpoint, required})
	}
	return due
}

// Records an answer. roundTrip is 0 if the replica had to wait, so that it shows nothing.
func (r *replicas) answered(at endpoint, roundTrip time.Duration, now time.Time) {
	one := r.find(at)
	if one == nil {
		return
	}
	if roundTrip > 0 {
		if one.roundTrip > 0 {
			roundTrip = time.Duration((1-weight)*float64(one.roundTrip) + weight*float64(roundTrip))
		}
		one.roundTrip, one.measured = roundTrip, now
	}
	// An ejected replica may get a read if all are ejected. Only a probe brings it back.
	if one.ejection == nil {
		one.failures = 0
	}
}

// Records that a replica could not meet the requested consistency, and ejects it.
func (r *replicas) failed(at endpoint, why fault, requested Consistency, now time.Time, random float64) {
	one := r.find(at)
	// Calls that were in flight when it was ejected show nothing new.
	if one == nil || one.ejection != nil && !why.exceeds(one.ejection.why) {
		return
	}
	one.eject(why, requested, now, random)
}

func (one *replica) eject(why fault, requested Consistency, now time.Time, random float64) {
	one.failures++
	pause := min(ejected<<min(one.failures-1, 16), ejectedMax)
	until := now.Add(time.Duration(float64(pause) * (0.5 + random/2)))
	requested.AtLeast = slices.Clone(requested.AtLeast)
	one.ejection = &ejection{why, until, requested}
}

// Records the zone in the answer to a probe.
func (r *replicas) locate(at endpoint, zone string) {
	if one := r.find(at); one != nil {
		one.here, one.located = zone != "" && zone == r.zone, true
	}
}

// Records the result of a probe: the round trip, or 0 if it failed.
func (r *replicas) probed(at endpoint, roundTrip time.Duration, now time.Time, random float64) {
	one := r.find(at)
	if one == nil {
		return
	}
	one.probing = false
	was := one.ejection
	if roundTrip == 0 {
		if was == nil {
			was = &ejection{why: fault{down: true}, requested: Consistency{Level: Eventual}}
		}
		one.eject(was.why, was.requested, now, random)
		return
	}
	one.ejection = nil
	if was != nil {
		// Measurements from before the failure are outdated.
		one.roundTrip = 0
		// A replica may have to wait for a proof, so only an eventual read shows the round trip.
		if !was.requested.isPlain() {
			roundTrip = 0
		}
	}
	r.answered(at, roundTrip, now)
}

// Whether any replica can answer at once, whatever it has.
func (c Consistency) isPlain() bool { return c.Level == Eventual && len(c.AtLeast) == 0 }
