package quorate

import (
	"context"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	pb "quorate/internal/quoratev1"
)

// FollowOptions say how to follow a table. The zero value follows all rows.
type FollowOptions struct {
	// Prefix selects the keys.
	Prefix string
	// Consistency says how fresh scans and headers must be. Default: the log's own level.
	Consistency Consistency
	// ResumeTimeout is how long to try to continue after a failure before [Follower.Next] returns it. Default: 60 s.
	ResumeTimeout time.Duration
}

// EventKind says what an [Event] reports.
type EventKind int

const (
	// EventPut: the key has this row.
	EventPut EventKind = iota + 1
	// EventDeleted: the key's row was removed.
	EventDeleted
	// EventSynced: a scan is complete. The events so far give the table as of [Follower.Bookmark].
	EventSynced
	// EventRescan: changes were trimmed before the follower got to them, or a scan broke. The differences follow, and
	// then EventSynced. Until then, the events give a mixture of two states.
	EventRescan
)

// Event is one step of a [Follower].
type Event struct {
	Kind EventKind
	// Row comes with EventPut and EventDeleted. A deletion that a scan has found has only a key, and no offset or time.
	Row Row
}

// Follower yields all rows of a table, then [EventSynced], and then each change, once and in order. It keeps every key
// in memory, to find the differences if it has to scan again.
//
// Use it from one goroutine at a time.
type Follower struct {
	table   *Table
	options FollowOptions
	// The offset of each row, according to the events so far.
	known map[string]uint64
	// Set during a scan, with the known keys that it has not returned yet.
	scanner *Scanner
	unseen  map[string]uint64
	// The last scan is complete, and no change after it was trimmed.
	synced bool
	tailer *Tailer
	// The newest header, and a position that includes everything received so far.
	header  *pb.ReadHeader
	reached Position
	// While synced, all changes below this offset were received. During a scan, they will be at its end.
	next uint64
	// Received and not yet returned, and the offset below which all changes were returned.
	ready    []Event
	returned uint64
	// The newest failure, and the time of the first one, since the last progress.
	reason       *Error
	failingSince time.Time
	ended        *Error
}

// Follow returns when the first part of the scan arrives. The context is for the start only.
//
//	follower, err := users.Follow(ctx, quorate.FollowOptions{Prefix: "a"})
//	…
//	for event, err := range follower.All(ctx) { … }
func (t *Table) Follow(ctx context.Context, options FollowOptions) (*Follower, error) {
	if options.ResumeTimeout <= 0 {
		options.ResumeTimeout = defaultResumeTimeout
	}
	options.Consistency = t.withDefaults(options.Consistency)
	scanner, err := t.scan(ctx, ScanOptions{Prefix: options.Prefix, Consistency: options.Consistency})
	if err != nil {
		return nil, err
	}
	f := &Follower{table: t.WithIncarnation(scanner.header.Incarnation), options: options, known: map[string]uint64{}}
	f.begin(scanner)
	return f, nil
}

// Header returns the newest header.
func (f *Follower) Header() ReadHeader { return headerFromWire(f.header) }

// Bookmark returns the point of the log up to which all changes were returned. Before the first [EventSynced], its
// offset is 0.
func (f *Follower) Bookmark() Bookmark { return Bookmark{f.table.incarnation, f.returned} }

// All returns the events. An error is the last element; that includes the end of the context. When the loop ends, also
// by a break, the follower is closed.
func (f *Follower) All(ctx context.Context) iter.Seq2[Event, error] {
	return all(ctx, func(ctx context.Context) (*Event, error) {
		event, err := f.Next(ctx)
		return &event, err
	}, f.Close)
}

// Next waits for the next event. If the context ends, no event is lost: the next call continues. All other errors are
// final, such as [ErrLogNotFound] or [ErrLogRecreated] if the table was deleted. Close the follower when you are done.
func (f *Follower) Next(ctx context.Context) (Event, error) {
	for len(f.ready) == 0 {
		if f.synced {
			f.returned = f.next
		}
		if err := f.step(ctx); err != nil {
			return Event{}, err
		}
	}
	event := f.ready[0]
	f.ready = f.ready[1:]
	if f.synced && len(f.ready) == 0 {
		f.returned = f.next
	}
	return event, nil
}

// Close ends the follower. It does no harm to close it twice.
func (f *Follower) Close() {
	f.disconnect()
	f.ready, f.synced = nil, false
	if f.ended == nil {
		f.ended = newError(ErrClosed, "the follower was closed")
	}
}

func (f *Follower) disconnect() {
	if f.scanner != nil {
		f.scanner.Close()
	}
	if f.tailer != nil {
		f.tailer.Close()
	}
	f.scanner, f.tailer = nil, nil
}

// Handles one message or one failure. That may add no event.
func (f *Follower) step(ctx context.Context) *Error {
	var err *Error
	switch {
	case f.ended != nil:
		return f.ended
	case ctx.Err() != nil:
		return explained(ctx, newError(ErrDeadline, ""), f.reason)
	case f.scanner != nil:
		err = f.continueScan(ctx)
	case f.tailer != nil:
		if err = f.tailer.fetch(ctx); err == nil {
			f.takeChanges()
		}
	default:
		err = f.connect(ctx)
	}
	if err == nil || err.cause != nil && ctx.Err() != nil {
		return err
	}
	return f.recover(ctx, err)
}

// Prepares the next attempt, or returns the failure if it is final.
func (f *Follower) recover(ctx context.Context, err *Error) *Error {
	scanning, tailing := f.scanner != nil, f.tailer != nil
	f.disconnect()
	if f.failingSince.IsZero() {
		f.failingSince = time.Now()
	}
	// A tailer has already tried to resume. A replica that refuses the offset as out of range is behind.
	repairable := !tailing && (err.Retryable && !f.options.Consistency.prefers(err) || err.Kind == ErrOutOfRange)
	if err.Kind != ErrTrimmed && (!repairable || time.Since(f.failingSince) >= f.options.ResumeTimeout) {
		f.ended = err
		return err
	}
	if scanning || err.Kind == ErrTrimmed {
		f.synced, f.ready = false, append(f.ready, Event{Kind: EventRescan})
	}
	f.reason = err
	// The next step notices if the context or the client has ended.
	f.table.client.sleep(ctx, max(time.Duration(rand.Float64()*float64(maxBackoff)), err.RetryAfter))
	return nil
}

// Opens a tail, or a scan if there is nothing to continue from. Neither goes back to an earlier state.
func (f *Follower) connect(ctx context.Context) *Error {
	ctx, cancel := context.WithTimeout(ctx, f.table.client.timeout)
	defer cancel()
	// Not a position: if the table is deleted, nodes would refuse the position instead of reporting the deletion.
	consistency := f.options.Consistency
	consistency.Bookmark = Bookmark{f.table.incarnation, f.next}
	if !f.synced {
		scanner, err := f.table.scan(ctx, ScanOptions{Prefix: f.options.Prefix, Consistency: consistency})
		if err != nil {
			return err
		}
		if scanner.header.NextOffset < f.next {
			// With OnUnmetServe, a replica answers without the bookmark.
			scanner.Close()
			return newError(ErrOutOfRange, "node %d is behind the follower", scanner.header.ServedBy)
		}
		f.begin(scanner)
		return nil
	}
	tailer, err := f.table.client.tail(ctx, f.table.name, TailOptions{
		From: FromOffset(f.next), Consistency: consistency, Incarnation: f.table.incarnation,
		ResumeTimeout: f.options.ResumeTimeout,
		session:       f.table.session,
		filter:        &pb.KeyFilter{Prefixes: [][]byte{[]byte(f.options.Prefix)}},
	})
	if err != nil {
		return err
	}
	f.tailer = tailer
	f.takeChanges()
	return nil
}

func (f *Follower) begin(scanner *Scanner) {
	f.scanner, f.unseen, f.header = scanner, maps.Clone(f.known), scanner.header
	f.reached, f.next = positionFromWire(f.header.Position), f.header.NextOffset
}

func (f *Follower) continueScan(ctx context.Context) *Error {
	if err := f.scanner.fill(ctx); err != nil {
		return err
	}
	for _, row := range f.scanner.ready {
		delete(f.unseen, string(row.GetRecord().GetKey()))
		f.note(rowFromWire(row))
	}
	f.scanner.ready = nil
	if f.scanner.complete {
		for _, key := range slices.Sorted(maps.Keys(f.unseen)) {
			f.note(Row{Record: Delete(key)})
		}
		f.disconnect()
		f.unseen, f.synced, f.ready = nil, true, append(f.ready, Event{Kind: EventSynced})
		f.progressed()
	}
	return nil
}

func (f *Follower) takeChanges() {
	for _, row := range f.tailer.rows {
		f.note(rowFromWire(row))
	}
	f.tailer.rows = nil
	f.header, f.reached, f.next = f.tailer.header, f.tailer.reached, *f.tailer.progress.next
	f.progressed()
}

// Adds an event, unless the row changes nothing.
func (f *Follower) note(row Row) {
	key := string(row.Key)
	switch offset, known := f.known[key]; {
	case row.Deleted && known:
		delete(f.known, key)
		f.ready = append(f.ready, Event{EventDeleted, row})
	case !row.Deleted && (!known || offset != row.Offset):
		f.known[key] = row.Offset
		f.ready = append(f.ready, Event{EventPut, row})
		f.progressed()
	}
}

func (f *Follower) progressed() { f.reason, f.failingSince = nil, time.Time{} }
