package quorate

import (
	"context"
	"sync"

	pb "quorate/internal/quoratev1"
)

// Session is a consistent view for one user: each read includes everything that the session has appended and read
// before, in all logs, whichever replica answers.
//
// Reads are [Eventual] by default, so every replica can serve them, and a replica that is behind waits until it has
// caught up. Two sessions know nothing of each other. To make the appends of one visible to the other, pass on its
// [Session.Token].
//
// All methods may be called from several goroutines.
type Session struct {
	client *Client

	mu   sync.Mutex
	seen frontier
}

// NewSession starts a session that has seen nothing yet.
func (c *Client) NewSession() *Session { return &Session{client: c, seen: newFrontier()} }

// Token returns what the session has seen, as text of less than 4 KB, for a cookie or a message. It contains names of
// logs and positions, but no secrets. It is not signed; nodes refuse invalid positions with [ErrBadPosition].
func (s *Session) Token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen.encode()
}

// Join adds what another session has seen, perhaps in another process. From now on, reads of this session include that,
// too. It fails if the text is not a token, and with [ErrUnsupported] if a newer release wrote it.
func (s *Session) Join(token string) error {
	other, err := decodeFrontier(token)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen.join(other)
	return nil
}

// Forget forgets a log that was deleted. Call it before you read a new log of the same name: otherwise the reads are
// refused, because the session requires records that don't exist any more. What the session has seen of other logs
// stays.
func (s *Session) Forget(log string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.seen.logs, log)
}

// Observe adds an append that was not made through the session, for example by a [Producer].
func (s *Session) Observe(log string, appended Appended) {
	if !appended.Position.IsZero() {
		s.observe(log, seen{appended.Stamp.Group, appended.Stamp.LogIndex, appended.Incarnation, appended.Position})
	}
}

func (s *Session) observe(log string, at seen) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen.observe(log, at)
}

// Adds the state of an answer about a log.
func (s *Session) saw(log string, header *pb.ReadHeader) { s.observe(log, seenIn(header)) }

func seenIn(header *pb.ReadHeader) seen {
	return seen{header.Group, header.AppliedIndex, header.Incarnation, positionFromWire(header.Position)}
}

// Append appends records like [Client.Append]. Later reads of the session include them.
func (s *Session) Append(ctx context.Context, log string, records ...Record) (Appended, error) {
	appended, err := s.client.Append(ctx, log, records...)
	if err == nil {
		s.Observe(log, appended)
	}
	return appended, err
}

// AppendWith appends records under conditions, like [Client.AppendWith]. Later reads of the session include them.
func (s *Session) AppendWith(
	ctx context.Context, log string, records []Record, options AppendOptions,
) (Appended, error) {
	appended, err := s.client.AppendWith(ctx, log, records, options)
	if err == nil {
		s.Observe(log, appended)
	}
	return appended, err
}

// Read reads a log like [Client.Read]. The answer includes everything that the session has seen.
func (s *Session) Read(ctx context.Context, log string, options ReadOptions) (*Reader, error) {
	options.session = s
	options.Consistency = options.Consistency.inSession()
	return s.client.Read(ctx, log, options)
}

// Tail follows a log like [Client.Tail]. The first state includes everything that the session has seen.
func (s *Session) Tail(ctx context.Context, log string, options TailOptions) (*Tailer, error) {
	options.session = s
	options.Consistency = options.Consistency.inSession()
	return s.client.Tail(ctx, log, options)
}

// DescribeLog describes a log like [Client.DescribeLog]. The answer includes everything that the session has seen.
func (s *Session) DescribeLog(ctx context.Context, name string, consistency Consistency) (LogInfo, ReadHeader, error) {
	log, err := withinSession(ctx, s, name, consistency.inSession(),
		func(required Consistency) (*pb.DescribeLogResponse, *pb.ReadHeader, *Error) {
			log, header, err := s.client.describe(ctx, name, required)
			return &pb.DescribeLogResponse{Log: log, Header: header}, header, err
		})
	if err != nil {
		return LogInfo{}, ReadHeader{}, err
	}
	return logFromWire(log.Log), headerFromWire(log.Header), nil
}

// In a session, reads that name no level are eventual.
func (c Consistency) inSession() Consistency {
	if c.Level == OfLog {
		c.Level = Eventual
	}
	return c
}

// Makes a read whose answer includes what the session has seen, and adds the answer to the session. session: nil for
// reads outside of one. attempt is called again if another log that the session has seen was deleted.
func withinSession[T any](
	ctx context.Context, session *Session, log string, requested Consistency,
	attempt func(required Consistency) (T, *pb.ReadHeader, *Error),
) (T, *Error) {
	if session == nil {
		answer, _, err := attempt(requested)
		return answer, err
	}
	session.mu.Lock()
	own, foreign := session.seen.needs(log)
	incarnation := session.seen.logs[log].incarnation
	session.mu.Unlock()
	requested = requested.atLeast(own...)
	if len(foreign) > 0 && foreign[0].position.cluster() != foreign[len(foreign)-1].position.cluster() {
		// Nodes would refuse the other site's points once the link has ended. This level includes them all.
		requested = requested.withLevel(ReadLevel{Level: Linearizable})
		foreign = nil
	}
	required := requested
	for _, other := range foreign {
		required = required.atLeast(other.position)
	}
	answer, header, err := attempt(required)
	if err != nil && err.Kind == ErrBadPosition && session.client.follows(log) {
		// The same requirement in a form that a linked site can check. The level includes what was seen in other logs,
		// and the incarnation shows whether this log has lost records since.
		required = requested.withLevel(ReadLevel{Level: Linearizable})
		if required.Bookmark.IsZero() {
			required.Bookmark.Incarnation = incarnation
		}
		foreign = nil
		answer, header, err = attempt(required)
	}
	var deleted []seenLog
	if err != nil {
		if err.header != nil {
			// The session has seen a state without the log, and must not go back from there either.
			session.mu.Lock()
			session.seen.reached(log, seenIn(err.header))
			session.mu.Unlock()
		}
		if err.Kind != ErrBadPosition || len(foreign) == 0 {
			return answer, err
		}
		if required, deleted, err = session.withoutDeleted(ctx, requested, foreign, err); err != nil {
			return answer, err
		}
		if answer, header, err = attempt(required); err != nil {
			return answer, err
		}
	}
	session.saw(log, header)
	// Only now, and only logs of this group: this answer includes everything that was seen in them. Before, it must not
	// be forgotten.
	for _, gone := range deleted {
		if gone.group == header.Group {
			session.Forget(gone.log)
		}
	}
	return answer, nil
}

// Another log that the session has seen may have been deleted, so that nodes refuse its position. A linearizable read
// then does the same: it includes everything that was seen before, without naming a position. Returns the refusal if no
// log was deleted.
func (s *Session) withoutDeleted(
	ctx context.Context, requested Consistency, foreign []seenLog, refusal *Error,
) (Consistency, []seenLog, *Error) {
	requested = requested.withLevel(ReadLevel{Level: Linearizable})
	var deleted []seenLog
	for _, other := range foreign {
		gone, err := s.isDeleted(ctx, other)
		if err != nil {
			return requested, nil, err
		}
		if gone {
			deleted = append(deleted, other)
		} else {
			requested = requested.atLeast(other.position)
		}
	}
	if len(deleted) == 0 {
		return requested, nil, refusal
	}
	return requested, deleted, nil
}

// Whether a log was deleted since the session has seen it. There may be a new one of the same name.
func (s *Session) isDeleted(ctx context.Context, other seenLog) (bool, *Error) {
	if other.incarnation == 0 {
		// A point of the group and not of a log, so no log was deleted.
		return false, nil
	}
	info, _, err := s.client.describe(ctx, other.log, Consistency{Level: Linearizable})
	switch {
	case err == nil:
		return info.Incarnation != other.incarnation, nil
	case err.Kind == ErrLogNotFound:
		return true, nil
	default:
		return false, err
	}
}
