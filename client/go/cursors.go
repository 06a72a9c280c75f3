package quorate

import (
	"context"
	"iter"
	"time"

	pb "quorate/internal/quoratev1"
)

// MaxCursorStateBytes is the longest state that a cursor keeps for its workers. Nodes have the same limit.
const MaxCursorStateBytes = 4 << 10

// Offsets are those of the records from From on, before To.
type Offsets struct{ From, To uint64 }

// CursorPlace is a point in a log. The zero value leaves a cursor where it is, and a new one begins at the oldest
// record.
type CursorPlace struct {
	kind   placeKind
	offset uint64
}

type placeKind int

const (
	placeUnchanged placeKind = iota
	placeOldest
	placeEnd
	placeOffset
)

// AtOldest is the oldest record that the log has.
func AtOldest() CursorPlace { return CursorPlace{kind: placeOldest} }

// AtEnd is after the newest record.
func AtEnd() CursorPlace { return CursorPlace{kind: placeEnd} }

// AtOffset is this offset.
func AtOffset(offset uint64) CursorPlace { return CursorPlace{placeOffset, offset} }

func (p CursorPlace) toWire() *pb.CursorPlace {
	switch p.kind {
	case placeOldest:
		return &pb.CursorPlace{Place: &pb.CursorPlace_Oldest{Oldest: true}}
	case placeEnd:
		return &pb.CursorPlace{Place: &pb.CursorPlace_End{End: true}}
	case placeOffset:
		return &pb.CursorPlace{Place: &pb.CursorPlace_Offset{Offset: p.offset}}
	default:
		return nil
	}
}

func modeToWire(shared bool) pb.CursorMode {
	if shared {
		return pb.CursorMode_CURSOR_MODE_SHARED
	}
	return pb.CursorMode_CURSOR_MODE_ORDERED
}

// CursorHold is what a cursor holds back from its log's [Retention]: records that are within both limits. A limit of 0
// does not apply; the zero value keeps nothing.
type CursorHold struct {
	// MaxBytes: the batches from the cursor on have at most this size.
	MaxBytes uint64
	// MaxAge: the records are younger than this.
	MaxAge time.Duration
	// Unset is the limit that [Client.SetCursor] removes.
	Unset Limit
}

// CursorInfo describes a cursor.
type CursorInfo struct {
	Name string
	// Shared: many workers divide the records among them. Otherwise one worker at a time gets everything in order.
	Shared bool
	// Offset is the first record that is not acknowledged.
	Offset uint64
	// BehindRecords is the number of records that nobody has acknowledged.
	BehindRecords uint64
	// BehindBytes is the size of the batches from Offset on.
	BehindBytes uint64
	// Oldest is when the oldest of these records was appended. Zero if there is none.
	Oldest time.Time
	// Claims are those of the workers that have records.
	Claims []CursorClaim
	// State is what a worker has stored with the cursor.
	State []byte
	Hold  CursorHold
	// MissedRecords is the number of records that were trimmed before they were acknowledged.
	MissedRecords uint64
	// DeadLetters is the number of records that workers have moved to a dead-letter log.
	DeadLetters uint64
	// DeadLetterLog is where the last of them was moved. Empty if there is none.
	DeadLetterLog string
}

// CursorClaim describes a worker's claim on a cursor's records.
type CursorClaim struct {
	Claim  uint64
	Worker string
	// LeaseLeft is the time before others may take over.
	LeaseLeft time.Duration
}

func cursorFromWire(cursor *pb.CursorInfo) CursorInfo {
	info := CursorInfo{
		Name:          cursor.Name,
		Shared:        cursor.Mode == pb.CursorMode_CURSOR_MODE_SHARED,
		Offset:        cursor.Offset,
		BehindRecords: cursor.BehindRecords,
		BehindBytes:   cursor.BehindBytes,
		Oldest:        unixTime(cursor.GetOldestMs()),
		State:         cursor.State,
		Hold:          CursorHold{MaxBytes: cursor.Hold.GetMaxBytes(), MaxAge: milliseconds(cursor.Hold.GetMaxAgeMs())},
		MissedRecords: cursor.MissedRecords,
		DeadLetters:   cursor.DeadLetters,
		DeadLetterLog: cursor.DeadLetterLog,
	}
	for _, claim := range cursor.Claims {
		info.Claims = append(info.Claims, CursorClaim{claim.Claim, claim.Worker, milliseconds(claim.LeaseLeftMs)})
	}
	return info
}

// Cursors lists the cursors of a log, sorted by name. The loop requests one page after the other; an error is its last
// element.
func (c *Client) Cursors(ctx context.Context, log string, consistency Consistency) iter.Seq2[CursorInfo, error] {
	return func(yield func(CursorInfo, error) bool) {
		for page := ""; ; {
			answer, err := c.describeCursors(ctx, log, "", page, consistency)
			if err != nil {
				yield(CursorInfo{}, err)
				return
			}
			for _, cursor := range answer.Cursors {
				if !yield(cursorFromWire(cursor), nil) {
					return
				}
			}
			if page = answer.NextPage; page == "" {
				return
			}
		}
	}
}

// DescribeCursor returns where a cursor is, how far it is behind, and who works on it. It fails with
// [ErrCursorNotFound] if there is none of this name.
func (c *Client) DescribeCursor(
	ctx context.Context, log, cursor string, consistency Consistency,
) (CursorInfo, error) {
	found, err := c.describeCursor(ctx, log, cursor, consistency)
	if err != nil {
		return CursorInfo{}, err
	}
	return cursorFromWire(found), nil
}

// CursorJobs counts a cursor's records by state. Of an ordered cursor, only the first unacknowledged record can be
// running or delayed.
type CursorJobs struct {
	// Ready records can be claimed now.
	Ready uint64
	// Running records are with a worker whose lease has not expired.
	Running uint64
	// Delayed records were given back, with a delay that has not passed.
	Delayed uint64
	// Dead is [CursorInfo.DeadLetters].
	Dead uint64
	// Full: the cursor is at one of its limits, and hands out no new records.
	Full bool

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// DescribeJobs returns how many of a cursor's records are in each state. It fails like [Client.DescribeCursor].
func (c *Client) DescribeJobs(ctx context.Context, log, cursor string, consistency Consistency) (CursorJobs, error) {
	found, err := c.describeCursor(ctx, log, cursor, consistency)
	if err != nil {
		return CursorJobs{}, err
	}
	jobs := found.Jobs
	return CursorJobs{
		Ready: jobs.GetReady(), Running: jobs.GetRunning(), Delayed: jobs.GetDelayed(), Dead: found.DeadLetters,
		Full: jobs.GetFull(),
	}, nil
}

func (c *Client) describeCursor(
	ctx context.Context, log, cursor string, consistency Consistency,
) (*pb.CursorInfo, *Error) {
	if cursor == "" {
		return nil, newError(ErrInvalid, "a cursor has a name")
	}
	answer, err := c.describeCursors(ctx, log, cursor, "", consistency)
	if err != nil {
		return nil, err
	}
	if len(answer.Cursors) != 1 {
		return nil, newError(ErrCursorNotFound, "log %q has no cursor %q", log, cursor)
	}
	return answer.Cursors[0], nil
}

func (c *Client) describeCursors(
	ctx context.Context, log, cursor, page string, consistency Consistency,
) (*pb.DescribeCursorsResponse, *Error) {
	request := &pb.DescribeCursorsRequest{
		Log: log, Cursor: cursor, PageToken: page, Consistency: consistency.toWire(),
	}
	answer, _, err := perform(ctx, c, readCall(log, consistency), unary(c, false,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.DescribeCursorsResponse, error) {
			return stub.DescribeCursors(ctx, request)
		}))
	if err == nil {
		err = c.checkWhole(log, answer.Header, "Client.ListCursors or TopicLag")
	} else if err.Kind == ErrCursorNotFound && cursor != "" && !c.asLogs {
		// Another partition may have it.
		if _, refusal := c.describeCursors(ctx, log, "", "", consistency); refusal != nil {
			err = refusal
		}
	}
	return answer, err
}

// CursorOptions say what to change about a cursor. The zero value changes nothing, and creates an ordered cursor at the
// oldest record if there is none.
type CursorOptions struct {
	// Shared is the mode of a new cursor. One that exists must have it already, else [ErrInvalid].
	Shared bool
	// To is where to move it. All its workers lose their claims then.
	To CursorPlace
	// Hold has the limits to set or remove. The others stay as they are. Its zero value removes the hold.
	Hold *CursorHold
	// Incarnation must be the log's, else [ErrLogRecreated]. 0: any.
	Incarnation uint64
}

// SetCursor creates a cursor, moves it, or sets what it keeps. In a topic, it does so in all partitions, returns the
// cursor of partition 0, and refuses a move to an offset if there are several.
func (c *Client) SetCursor(ctx context.Context, log, cursor string, options CursorOptions) (CursorInfo, error) {
	request := &pb.SetCursorRequest{
		Log:         log,
		Cursor:      cursor,
		Incarnation: optional(options.Incarnation),
		Mode:        modeToWire(options.Shared),
		To:          options.To.toWire(),
		MeansTopic:  !c.asLogs,
	}
	if hold := options.Hold; hold != nil {
		if err := checkUnits(hold.MaxAge); err != nil {
			return CursorInfo{}, err
		}
		if *hold != (CursorHold{}) {
			request.Unset = hold.Unset.toWire()
		}
		request.Hold = &pb.CursorHold{MaxBytes: optional(hold.MaxBytes)}
		if hold.MaxAge > 0 {
			request.Hold.MaxAgeMs = new(wholeMilliseconds(hold.MaxAge))
		}
	}
	answer, at, err := perform(ctx, c, writeCall(log, true), atWriter(c, log, unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.SetCursorResponse, error) {
			return stub.SetCursor(ctx, request)
		})))
	if err != nil {
		return CursorInfo{}, err
	}
	if answer.Cursor == nil {
		return CursorInfo{}, incomplete("cursor", at)
	}
	c.siteOf(at).routing.confirm(log, at, answer.Stamp)
	return cursorFromWire(answer.Cursor), nil
}

// DeleteCursor deletes a cursor, and its workers lose their claims. It returns whether there was one. In a
// topic, it covers all partitions.
func (c *Client) DeleteCursor(ctx context.Context, log, cursor string, options ChangeOptions) (bool, error) {
	request := &pb.DeleteCursorRequest{
		Log: log, Cursor: cursor, Incarnation: optional(options.Incarnation), MeansTopic: !c.asLogs,
	}
	answer, at, err := perform(ctx, c, writeCall(log, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.DeleteCursorResponse, error) {
			return stub.DeleteCursor(ctx, request)
		}))
	if err != nil {
		return false, err
	}
	c.siteOf(at).routing.confirm(log, at, answer.Stamp)
	return answer.Existed, nil
}

// At least 1, because 0 has another meaning.
func wholeMilliseconds(duration time.Duration) uint64 {
	return uint64(max(duration/time.Millisecond, 1))
}
