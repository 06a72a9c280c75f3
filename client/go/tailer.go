package quorate

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	pb "quorate/internal/quoratev1"
)

const (
	// A stream counts as broken when this many headers in a row are missing...
	missedHeaders = 4
	// ...but not sooner than this, because a node may be busy for a while.
	minIdleTail = 3 * time.Second

	defaultResumeTimeout = time.Minute
)

// TailOptions say how to follow a log. The zero value starts at its end.
type TailOptions struct {
	From Start
	// Consistency says how fresh the tail must be, as proven by its headers. Default: the log's own level. The records
	// themselves are sent as soon as the replica has applied them, at every level.
	Consistency Consistency
	// Incarnation is the only one of the log that is followed. 0: the one that exists now.
	Incarnation uint64
	// OnHeader is called from [Tailer.Next] with each header. There is one at least once in each HeaderInterval, also
	// when there are no new records, so a quiet log can be told from a lost connection.
	OnHeader func(ReadHeader)
	// OnTrimmed is called with the offsets of records, from first to before next, that were trimmed before this tail
	// got to them. The tail then continues at next. nil: it ends with [ErrTrimmed].
	OnTrimmed func(first, next uint64)
	// HeaderInterval is the longest time between two headers. Default: 1 s.
	HeaderInterval time.Duration
	// ResumeTimeout is how long to try to resume a broken stream before [Tailer.Next] returns an error. Default: 60 s.
	ResumeTimeout time.Duration
	// Patience is an alias of ResumeTimeout, and is used if that is not set.
	Patience time.Duration
	// Compacted includes the records that a table has kept of its trimmed ones, so offsets may have gaps. A
	// compacted topic is always read so.
	Compacted bool
	// Rules out that default.
	uncompacted bool

	session *Session
	// For a [Follower]. The tail then has rows instead of batches.
	filter *pb.KeyFilter
}

// Tailer follows a log. It returns every record once and in order, whatever happens to connections and nodes.
//
// To continue after a restart of your program, store the offset of the next record with your results, and pass it to
// [FromOffset].
//
// Use it from one goroutine at a time.
type Tailer struct {
	client   *Client
	feed     *feed
	progress progress
	options  TailOptions
	request  *pb.TailRequest
	header   *pb.ReadHeader
	// Position that includes everything received so far.
	reached Position
	// Received and not yet returned.
	ready []ReadRecord
	// The same with a filter.
	rows  []*pb.Row
	ended *Error
}

// Tail follows a log: existing records first, if you name a start, then new ones as they are appended. It returns when
// the first header arrives. The context is for the start only. A topic with several partitions needs
// [Client.TailTopic].
//
//	tailer, err := client.Tail(ctx, "orders", quorate.TailOptions{From: quorate.FromOffset(7)})
//	…
//	for record, err := range tailer.All(ctx) { … }
//
// It fails with [ErrTrimmed] if the first offset was trimmed, with [ErrOutOfRange] if it is beyond the end of the log,
// and with [ErrDeadline] or [ErrTooStale] if the consistency could not be met.
func (c *Client) Tail(ctx context.Context, log string, options TailOptions) (*Tailer, error) {
	t, err := c.tail(ctx, log, options)
	if err != nil {
		return nil, err
	}
	return t, nil
}

func (c *Client) tail(ctx context.Context, log string, options TailOptions) (*Tailer, *Error) {
	if options.HeaderInterval <= 0 {
		options.HeaderInterval = time.Second
	}
	options.ResumeTimeout = cmp.Or(options.ResumeTimeout, options.Patience)
	if options.ResumeTimeout <= 0 {
		options.ResumeTimeout = defaultResumeTimeout
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	t := &Tailer{client: c, options: options, request: &pb.TailRequest{
		Log:         log,
		Incarnation: optional(options.Incarnation),
		Filter:      options.filter,
		// 0 would mean the node's default.
		HeaderIntervalMs: max(uint64(options.HeaderInterval/time.Millisecond), 1),
		Packings:         acceptedPackings,
		Compacted:        options.Compacted,
	}}
	for {
		first, err := t.open(ctx)
		mayAddCompacted := !t.request.Compacted && !options.uncompacted && options.filter == nil
		if mayAddCompacted && (err.isAboutCompacted() || first.GetHeader().GetCompacts()) {
			if err == nil {
				t.feed.close()
			}
			t.request.Compacted, t.options.Compacted = true, true
			continue
		}
		if err == nil {
			t.progress.begin(cmp.Or(t.options.From, FromEnd()), t.request.Compacted, first.Header)
			t.note(first)
			return t, nil
		}
		if t.options.From.kind != startOffset || !t.skipTrimmed(t.options.From.value, err) {
			return nil, err
		}
		t.options.From = FromOffset(*err.StartOffset)
	}
}

func (t *Tailer) open(ctx context.Context) (*pb.ReadResponse, *Error) {
	log, idle := t.request.Log, max(t.options.HeaderInterval*missedHeaders, minIdleTail)
	t.request.From = t.options.From.toWire()
	return withinSession(ctx, t.options.session, log, t.options.Consistency,
		func(required Consistency) (*pb.ReadResponse, *pb.ReadHeader, *Error) {
			t.request.Consistency = required.toWire()
			feed, first, err := t.client.openFeed(ctx, log, required, tailRequest(t.request), idle, t.options.ResumeTimeout)
			if err != nil {
				return nil, nil, err
			}
			if err := t.checkWhole(first); err != nil {
				feed.close()
				return nil, nil, err
			}
			t.feed = feed
			return first, first.Header, nil
		})
}

// Reports the records from next on that were trimmed, if that is the error and the caller wants to know them.
func (t *Tailer) skipTrimmed(next uint64, err *Error) bool {
	if t.options.OnTrimmed == nil || err.Kind != ErrTrimmed || err.StartOffset == nil || *err.StartOffset <= next {
		return false
	}
	t.options.OnTrimmed(next, *err.StartOffset)
	return true
}

// Header returns the newest header.
func (t *Tailer) Header() ReadHeader { return headerFromWire(t.header) }

// All returns the records as they are appended. An error is the last element; that includes the end of the context.
// When the loop ends, also by a break, the tailer is closed.
func (t *Tailer) All(ctx context.Context) iter.Seq2[ReadRecord, error] {
	return all(ctx, t.next, t.Close)
}

// Next waits for the next record. If the context ends, no record is lost: the next call continues. All other errors are
// final:
//   - [ErrTrimmed] if records were trimmed before this tail got to them, and there is no [TailOptions.OnTrimmed]
//   - [ErrLogNotFound] or [ErrLogRecreated] if the log was deleted
//   - [ErrInvalid] if the log has become a topic with several partitions
//   - another kind if the stream broke and could not be resumed in time ([TailOptions.ResumeTimeout])
//
// Close the tailer when you need no more records.
func (t *Tailer) Next(ctx context.Context) (ReadRecord, error) {
	record, err := t.next(ctx)
	if err != nil {
		return ReadRecord{}, err
	}
	return *record, nil
}

func (t *Tailer) next(ctx context.Context) (*ReadRecord, error) {
	if err := t.fill(ctx); err != nil {
		return nil, err
	}
	record := &t.ready[0]
	t.ready = t.ready[1:]
	return record, nil
}

// All records of the next batch that were not returned yet. Like Next in everything else.
func (t *Tailer) batch(ctx context.Context) ([]ReadRecord, error) {
	if err := t.fill(ctx); err != nil {
		return nil, err
	}
	records := slices.Clone(t.ready)
	t.ready = nil
	return records, nil
}

// Waits until records are ready.
func (t *Tailer) fill(ctx context.Context) error {
	for len(t.ready) == 0 {
		if t.ended != nil {
			return t.ended
		}
		if err := t.fetch(ctx); err != nil {
			if err.cause == nil {
				t.feed.close()
				t.ended = err
			}
			return err
		}
	}
	return nil
}

// Close ends the tail. It does no harm to close a tailer twice.
func (t *Tailer) Close() {
	t.feed.close()
	t.ready = nil
	if t.ended == nil {
		t.ended = newError(ErrClosed, "the tailer was closed")
	}
}

// One step towards the next records.
func (t *Tailer) fetch(ctx context.Context) *Error {
	batch, err := t.progress.pop()
	if err != nil {
		return t.feed.broke(err.at(t.feed.endpoint))
	}
	if len(batch.records) > 0 {
		t.feed.progressed()
		t.ready = batch.records
		return nil
	}
	response, err := t.feed.next(ctx, t.rest)
	switch {
	case err != nil && t.progress.next != nil && t.skipTrimmed(*t.progress.next, err):
		t.progress = progress{next: err.StartOffset, compacted: t.progress.compacted}
		return nil
	case err != nil:
		return err
	case response == nil:
		return t.feed.broke(broken(EffectNone, "the node ended the tail").at(t.feed.endpoint))
	}
	if err := t.checkWhole(response); err != nil {
		return err
	}
	t.note(response)
	return nil
}

// A topic can grow at any time, so each header is checked.
func (t *Tailer) checkWhole(response *pb.ReadResponse) *Error {
	return t.client.checkWhole(t.request.Log, response.Header, "Client.TailTopic")
}

// Remembers a message. First its header or position, before its records are returned: from then on, the session has
// seen them.
func (t *Tailer) note(response *pb.ReadResponse) {
	session := t.options.session
	switch header := response.Header; {
	case header != nil:
		if session != nil {
			session.saw(t.request.Log, header)
		}
		t.header, t.reached = header, positionFromWire(header.Position)
		if t.options.OnHeader != nil {
			t.options.OnHeader(headerFromWire(header))
		}
	case len(response.Position) > 0:
		t.reached = positionFromWire(response.Position)
		if session != nil {
			session.observe(t.request.Log, seen{
				t.header.Group, response.AppliedIndex, t.header.Incarnation, t.reached,
			})
		}
	}
	t.progress.push(response)
	if t.request.Filter != nil && response.FilteredTo != nil {
		t.rows, t.progress.next = append(t.rows, response.Rows...), response.FilteredTo
	}
}

// The request that continues the tail.
func (t *Tailer) rest() streamRequest {
	from := t.options.From
	if t.progress.next != nil {
		from = FromOffset(*t.progress.next)
	}
	// Never go back to an earlier state.
	consistency := t.options.Consistency
	if t.request.Filter != nil {
		consistency.Bookmark = t.Bookmark()
	} else {
		consistency = consistency.atLeast(t.reached)
	}
	return tailRequest(&pb.TailRequest{
		Log:              t.request.Log,
		From:             from.toWire(),
		Consistency:      consistency.toWire(),
		Incarnation:      optional(t.header.Incarnation),
		HeaderIntervalMs: t.request.HeaderIntervalMs,
		Filter:           t.request.Filter,
		Packings:         t.progress.packings(),
		Compacted:        t.request.Compacted,
	})
}
