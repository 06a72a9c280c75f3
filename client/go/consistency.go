package quorate

import (
	"time"

	pb "quorate/internal/quoratev1"
)

// Level says how fresh the answer to a read must be. Every replica can serve every level.
type Level int

const (
	// OfLog is the log's own level ([Client.SetReadLevel]), as the replica knows it, or Linearizable if the log
	// has none.
	OfLog Level = iota
	// Linearizable: the answer includes everything that was acknowledged before the read was sent. Needs a
	// quorum.
	Linearizable
	// Bounded: the answer includes everything that was acknowledged more than MaxStaleness before the read was
	// sent.
	Bounded
	// Eventual: the answer is whatever the replica has applied.
	Eventual
)

// OnUnmet says what a replica does if it can't meet the requested consistency at once.
type OnUnmet int

const (
	// OnUnmetWait: it waits until it can, up to the call's deadline.
	OnUnmetWait OnUnmet = iota
	// OnUnmetRedirect: it refuses and names the leader. The client then asks the leader.
	OnUnmetRedirect
	// OnUnmetFail: it refuses with [ErrTooStale] and the age that it could have offered ([Error.Age]).
	OnUnmetFail
	// OnUnmetForward: it asks the leader on the caller's behalf. Each node limits how many reads it forwards.
	OnUnmetForward
	// OnUnmetServe: it answers anyway. The header shows how old the answer may be.
	OnUnmetServe
)

// Consistency says what the answer to a read must include, and what happens if a replica can't meet that at
// once. The zero value requires the log's own level, and waits.
type Consistency struct {
	Level Level
	// MaxStaleness is required with Bounded, in whole milliseconds. Other levels ignore it.
	MaxStaleness time.Duration
	// AtLeast are positions that the answer must include, from earlier appends and reads. Use it to read your
	// own writes, or to never go back in time; a [Session] does it for you. The newest position of each group is
	// enough.
	AtLeast []Position
	OnUnmet OnUnmet
	// Bookmark is a point in the log that the answer must include. It may come from another site.
	Bookmark Bookmark
}

// ReadLevel is a log's own level, for reads that don't name one. The zero value means that the log has none.
type ReadLevel struct {
	Level Level
	// MaxStaleness is required with Bounded, in whole milliseconds. Other levels ignore it.
	MaxStaleness time.Duration
}

func staleness(level Level, limit time.Duration) *uint64 {
	if level != Bounded {
		return nil
	}
	ms := uint64(max(limit, 0) / time.Millisecond)
	return &ms
}

func (l ReadLevel) toWire() *pb.ReadLevel {
	if l.Level == OfLog {
		return nil
	}
	return &pb.ReadLevel{Level: pb.Level(l.Level), MaxStalenessMs: staleness(l.Level, l.MaxStaleness)}
}

func readLevelFromWire(level *pb.ReadLevel) ReadLevel {
	if level == nil {
		return ReadLevel{}
	}
	return ReadLevel{Level(level.Level), milliseconds(level.GetMaxStalenessMs())}
}

func (c Consistency) toWire() *pb.Consistency {
	wire := &pb.Consistency{
		Level:          pb.Level(c.Level),
		MaxStalenessMs: staleness(c.Level, c.MaxStaleness),
		// On the wire, 0 is "unspecified".
		OnUnmet: pb.OnUnmet(c.OnUnmet + 1),
	}
	for _, position := range c.AtLeast {
		wire.AtLeast = append(wire.AtLeast, []byte(position.token))
	}
	if !c.Bookmark.IsZero() {
		wire.Bookmark = &pb.Bookmark{Incarnation: c.Bookmark.Incarnation, NextOffset: c.Bookmark.NextOffset}
	}
	return wire
}

// The same, and the answer includes these positions, too. The caller's list is not changed.
func (c Consistency) atLeast(positions ...Position) Consistency {
	c.AtLeast = append(c.AtLeast[:len(c.AtLeast):len(c.AtLeast)], positions...)
	return c
}

func (c Consistency) withLevel(level ReadLevel) Consistency {
	c.Level, c.MaxStaleness = level.Level, level.MaxStaleness
	return c
}

// Whether the answer must include certain positions or a bookmark.
func (c Consistency) hasPositions() bool { return len(c.AtLeast) > 0 || !c.Bookmark.IsZero() }

// The staleness bound of a read. false: any age will do. A read that requires a position counts as one with the
// bound 0, because a replica that lacked one position will lack the next one, too.
func (c Consistency) bound() (time.Duration, bool) {
	switch {
	case c.hasPositions():
		return 0, true
	case c.Level == Bounded:
		return c.MaxStaleness, true
	case c.Level == Eventual:
		return 0, false
	default:
		// The log's own level is not known here, so assume the strictest.
		return 0, true
	}
}
