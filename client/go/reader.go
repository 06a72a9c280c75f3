package quorate

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	pb "quorate/internal/quoratev1"
)

// A stream of a read that is silent for this long counts as broken, because nodes send as fast as they can.
const idleRead = 10 * time.Second

// ReadOptions say what to read. The zero value is the whole log.
type ReadOptions struct {
	From Start
	// To: stop before this offset. 0: at the end of the log at the time of the read.
	To uint64
	// MaxRecords: stop after this many records. 0: no limit.
	MaxRecords uint64
	// MaxBytes: stop after the batch with which this many bytes are reached. 0: no limit.
	MaxBytes uint64
	// Consistency says how fresh the answer must be. Default: the log's own level.
	Consistency Consistency
	// Incarnation is the only one of the log that is read. 0: any.
	Incarnation uint64
	// Compacted includes the records that a table has kept of its trimmed ones, so offsets may have gaps. A
	// compacted topic is always read so.
	Compacted bool
	// Rules out that default.
	uncompacted bool

	session *Session
}

// Reader is a read in progress. Which records it returns was fixed when it started. If a stream breaks, the reader
// requests the remaining records from another node.
//
// Use it from one goroutine at a time.
type Reader struct {
	feed     *feed
	progress progress
	options  ReadOptions
	header   *pb.ReadHeader
	end      uint64
	// What is left of the limits.
	recordsLeft, bytesLeft uint64
	// Received and not yet returned.
	ready []ReadRecord
	ended error
}

// Read reads the records that a log has now, and returns when the first part of the answer arrives. The context is for
// the start only. To follow a log, use [Client.Tail]. A topic with several partitions needs [Client.ReadTopic].
//
//	reader, err := client.Read(ctx, "orders", quorate.ReadOptions{})
//	…
//	for record, err := range reader.All(ctx) { … }
//
// It fails with [ErrTrimmed] if the first offset was trimmed, with [ErrOutOfRange] if it is beyond the end of the log,
// and with [ErrDeadline] or [ErrTooStale] if the consistency could not be met.
func (c *Client) Read(ctx context.Context, log string, options ReadOptions) (*Reader, error) {
	ctx, cancel := c.limited(ctx)
	defer cancel()
	r := &Reader{options: options, recordsLeft: options.MaxRecords, bytesLeft: options.MaxBytes}
	request := &pb.ReadRequest{
		Log:         log,
		From:        options.From.toWire(),
		ToOffset:    optional(options.To),
		MaxRecords:  options.MaxRecords,
		MaxBytes:    options.MaxBytes,
		Incarnation: optional(options.Incarnation),
		Packings:    r.progress.packings(),
		Compacted:   options.Compacted,
	}
	first, err := withinSession(ctx, options.session, log, options.Consistency,
		func(required Consistency) (*pb.ReadResponse, *pb.ReadHeader, *Error) {
			request.Consistency = required.toWire()
			feed, first, err := c.openFeed(ctx, log, required, readRequest(request), idleRead, c.timeout)
			if err != nil {
				return nil, nil, err
			}
			r.feed = feed
			return first, first.Header, nil
		})
	if !options.Compacted && !options.uncompacted && (err.isAboutCompacted() || first.GetHeader().GetSkipsCompacted()) {
		if err == nil {
			r.feed.close()
		}
		options.Compacted = true
		return c.Read(ctx, log, options)
	}
	if err != nil {
		return nil, err
	}
	if err := c.checkWhole(log, first.Header, "Client.ReadTopic"); err != nil {
		r.feed.close()
		return nil, err
	}
	r.header = first.Header
	r.progress.begin(cmp.Or(options.From, FromOldest()), options.Compacted, first.Header)
	r.progress.push(first)
	r.end = r.header.NextOffset
	if options.To > 0 {
		r.end = min(r.end, options.To)
	}
	return r, nil
}

// Whether a read was refused because it began among a topic's compacted records.
func (e *Error) isAboutCompacted() bool {
	return e != nil && e.Kind == ErrTrimmed && e.header.GetCompacts()
}

// Header returns which state of the log the answer shows, how old it may be, and which node sent it.
func (r *Reader) Header() ReadHeader { return headerFromWire(r.header) }

// All returns the records. An error is the last element. When the loop ends, normally or by a break, the reader is
// closed.
func (r *Reader) All(ctx context.Context) iter.Seq2[ReadRecord, error] {
	return all(ctx, r.next, r.Close)
}

// next is like Next, but does not copy the element, which is valid until the next call.
func all[T any](ctx context.Context, next func(context.Context) (*T, error), end func()) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		defer end()
		for {
			element, err := next(ctx)
			if err != nil {
				if !errors.Is(err, io.EOF) {
					var none T
					yield(none, err)
				}
				return
			}
			if !yield(*element, nil) {
				return
			}
		}
	}
}

// Next returns the next record, or io.EOF at the end. If the context ends, no record is lost: the next call continues.
// All other errors are final. Close the reader if you stop earlier.
func (r *Reader) Next(ctx context.Context) (ReadRecord, error) {
	record, err := r.next(ctx)
	if err != nil {
		return ReadRecord{}, err
	}
	return *record, nil
}

func (r *Reader) next(ctx context.Context) (*ReadRecord, error) {
	if err := r.fill(ctx); err != nil {
		return nil, err
	}
	record := &r.ready[0]
	r.ready = r.ready[1:]
	return record, nil
}

// All records of the next batch that were not returned yet. Like Next in everything else.
func (r *Reader) batch(ctx context.Context) ([]ReadRecord, error) {
	if err := r.fill(ctx); err != nil {
		return nil, err
	}
	records := slices.Clone(r.ready)
	r.ready = nil
	return records, nil
}

// Waits until records are ready.
func (r *Reader) fill(ctx context.Context) error {
	for len(r.ready) == 0 {
		if r.ended != nil {
			return r.ended
		}
		if err := r.fetch(ctx); err != nil {
			if err.cause == nil {
				r.feed.close()
				r.ended = err
			}
			return err
		}
	}
	return nil
}

// Close ends the read. It does no harm to close a reader twice, or after its end.
func (r *Reader) Close() {
	r.feed.close()
	r.ready = nil
	if r.ended == nil {
		r.ended = newError(ErrClosed, "the reader was closed")
	}
}

// One step towards the next records.
func (r *Reader) fetch(ctx context.Context) *Error {
	batch, err := r.progress.pop()
	if err != nil {
		return r.feed.broke(err.at(r.feed.endpoint))
	}
	if len(batch.records) > 0 {
		r.feed.progressed()
		r.account(batch)
		return nil
	}
	if r.isComplete() {
		r.finish()
		return nil
	}
	response, err := r.feed.next(ctx, r.rest)
	switch {
	case err != nil:
		return err
	case response != nil:
		r.progress.push(response)
		return nil
	case r.progress.next == nil:
		// There is no record with this time or a later one.
		r.finish()
		return nil
	default:
		return r.feed.broke(broken(EffectNone, "the answer ended before its last record").at(r.feed.endpoint))
	}
}

func (r *Reader) finish() {
	r.feed.finish()
	r.ended = io.EOF
}

func (r *Reader) isComplete() bool {
	return r.progress.next != nil && *r.progress.next >= r.end ||
		r.options.MaxRecords > 0 && r.recordsLeft == 0 ||
		r.options.MaxBytes > 0 && r.bytesLeft == 0
}

// Applies the limits of the read to a batch.
func (r *Reader) account(batch readBatch) {
	// The last batch may have records beyond the end.
	first := batch.records[0].Offset
	batch.records = batch.records[:min(uint64(len(batch.records)), max(r.end, first)-first)]
	if r.options.MaxRecords > 0 {
		batch.records = batch.records[:min(uint64(len(batch.records)), r.recordsLeft)]
		r.recordsLeft -= uint64(len(batch.records))
	}
	r.bytesLeft -= min(r.bytesLeft, uint64(batch.bytes))
	r.ready = batch.records
}

// The request for the records that remain.
func (r *Reader) rest() streamRequest {
	from := r.options.From
	if r.progress.next != nil {
		from = FromOffset(*r.progress.next)
	}
	// The first answer fixed which records remain, so any replica that has them will do.
	consistency := Consistency{Level: Eventual}.atLeast(positionFromWire(r.header.Position))
	return readRequest(&pb.ReadRequest{
		Log:         r.feed.log,
		From:        from.toWire(),
		ToOffset:    optional(r.end),
		MaxRecords:  r.recordsLeft,
		MaxBytes:    r.bytesLeft,
		Consistency: consistency.toWire(),
		Incarnation: optional(r.header.Incarnation),
		Packings:    r.progress.packings(),
		Compacted:   r.options.Compacted,
	})
}
