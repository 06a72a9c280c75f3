package quorate

import (
	"cmp"
	"maps"
	"slices"
)

// Maximum number of logs that a session remembers individually. For the others, only the newest point of each group
// remains, which is what reads need.
const maxSeenLogs = 1024

// A point of a group's history at which a log was seen.
type seen struct {
	group uint32
	// Index in the group's history. Orders the points of one group.
	logIndex    uint64
	incarnation uint64
	position    Position
}

// A group of one site. Only its points can be compared with each other.
type history struct {
	cluster string
	group   uint32
}

func (s seen) history() history { return history{s.position.cluster(), s.group} }

type seenLog struct {
	log string
	seen
}

// The newest points that a session has seen, for each log and each group. No I/O.
//
// The logs of a group share one history, so the newest point of a group covers everything that was seen in it. A log's
// own point also shows the log's incarnation. The newest point of a group is stored separately, because it must stay
// when the log is forgotten. Only a newer point replaces it.
type frontier struct {
	logs map[string]seen
	// By group. With the name of the log that was read then, which may have been forgotten.
	newest map[history]seenLog
}

func newFrontier() frontier { return frontier{map[string]seen{}, map[history]seenLog{}} }

// Adds a point at which a log was seen.
func (f *frontier) observe(log string, at seen) {
	f.reached(log, at)
	known, ok := f.logs[log]
	// A point in another group is from the other side of a split or a switch. Either point is enough, because nodes
	// serve a read with the earlier one linearizably.
	if ok && known.history() == at.history() && known.logIndex >= at.logIndex {
		return
	}
	if !ok && len(f.logs) >= maxSeenLogs {
		f.evict()
	}
	f.logs[log] = at
}

// Adds a point of the group, seen in a read of a log, which need not exist.
func (f *frontier) reached(log string, at seen) {
	if known, ok := f.newest[at.history()]; !ok || known.logIndex < at.logIndex {
		f.newest[at.history()] = seenLog{log, at}
	}
}

// Adds everything that another frontier has.
func (f *frontier) join(other frontier) {
	for log, at := range other.logs {
		f.observe(log, at)
	}
	for _, newest := range other.newest {
		f.reached(newest.log, newest.seen)
	}
}

// What a read of a log must include: the newest point of the log itself, if there is one, and newer points that were
// seen at other logs, at most one for each group.
func (f *frontier) needs(log string) (own []Position, foreign []seenLog) {
	known, ok := f.logs[log]
	if ok {
		own = []Position{known.position}
	}
	for _, group := range f.histories() {
		newest := f.newest[group]
		// If the log's group is not known, it may be any.
		if !ok || known.history() == group && known.logIndex < newest.logIndex {
			foreign = append(foreign, newest)
		}
	}
	return own, foreign
}

func (f *frontier) histories() []history {
	return slices.SortedFunc(maps.Keys(f.newest), func(a, b history) int {
		return cmp.Or(cmp.Compare(a.cluster, b.cluster), cmp.Compare(a.group, b.group))
	})
}

// All points. First the newest of each group, which must not be left out.
func (f *frontier) byWeight() []seenLog {
	var all, others []seenLog
	for _, group := range f.histories() {
		all = append(all, f.newest[group])
	}
	for _, log := range slices.Sorted(maps.Keys(f.logs)) {
		if point := (seenLog{log, f.logs[log]}); f.newest[point.history()] != point {
			others = append(others, point)
		}
	}
	slices.SortStableFunc(others, func(a, b seenLog) int { return cmp.Compare(b.logIndex, a.logIndex) })
	return append(all, others...)
}

// Forgets the log that has not been seen for the longest time.
func (f *frontier) evict() {
	oldest, found := "", false
	for log, at := range f.logs {
		if !found || at.logIndex < f.logs[oldest].logIndex {
			oldest, found = log, true
		}
	}
	delete(f.logs, oldest)
}
