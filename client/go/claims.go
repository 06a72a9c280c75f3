package quorate

import (
	"context"
	"time"

	pb "quorate/internal/quoratev1"
)

// ClaimOptions say how to claim records. [Client.Consume] does it for you.
type ClaimOptions struct {
	// Attempt is chosen by the worker. A retry with the same one gets the same claim. Default: a random one for each
	// call.
	Attempt [16]byte
	// Worker is a human-readable name for the worker. At most 64 bytes.
	Worker string
	// Lease is how long the claim is protected from takeover. Default: 30 s.
	Lease time.Duration
	// MaxRecords is the maximum number of records for a worker of a shared cursor. Default: 1000.
	MaxRecords int
	// Create makes the cursor if there is none. Otherwise the claim fails with [ErrCursorNotFound].
	Create bool
	// Shared and Start are those of a new cursor. With Create, one that exists must have the same mode, else
	// [ErrInvalid].
	Shared bool
	Start  CursorPlace
	// Incarnation must be the log's, else [ErrLogRecreated]. 0: any.
	Incarnation uint64
}

// Handed are records that a worker has claimed.
type Handed struct {
	// From is the offset of the first one.
	From uint64
	// To is one more than the last offset. 0: everything from From on, including future records.
	To uint64
	// Deliveries says how often they were delivered, including this time.
	Deliveries int
}

// Missed are records that were trimmed, explicitly or by retention, before they were acknowledged.
type Missed struct {
	// Offsets are those from the first to the last of them. Others in between may have been acknowledged.
	Offsets
	// Records is their number.
	Records uint64
}

// Claimed is the answer to [Client.Claim].
type Claimed struct {
	// Claim is the number to acknowledge with. 0: there is nothing for this worker now.
	Claim uint64
	// Handed is what to work on.
	Handed []Handed
	// Holder is the worker that holds this cursor's records, if this worker gets none.
	Holder string
	// RetryAfter: even without new records, there may be something after this time. 0: only with new records.
	RetryAfter time.Duration
	// NextOffset is where new records for this cursor will begin.
	NextOffset uint64
	// State is what was last stored with an acknowledgement.
	State []byte
	// Missed are the records that were trimmed before any worker processed them. nil: none.
	Missed      *Missed
	Incarnation uint64
	// Position is for the reads of these records ([Consistency.AtLeast]).
	Position Position
}

// Claim gives a worker records to work on. They don't come with the answer: read them from any replica. Most programs
// use [Client.Consume] instead.
func (c *Client) Claim(ctx context.Context, log, cursor string, options ClaimOptions) (Claimed, error) {
	claimed, err := c.claim(ctx, log, cursor, options, workerTerms{})
	if err != nil {
		return Claimed{}, err
	}
	return claimed.Claimed, nil
}

// All that the answer to a claim says.
type claimAnswer struct {
	Claimed
	// The worker gets nothing although there are new records, because the shared cursor is at one of its limits.
	isFull bool
}

// What the client's own workers add to a claim.
type workerTerms struct {
	// Limits the deliveries of a record. 0: no limit.
	maxDeliveries int
	// The worker belongs to a topic, and so reads compacted records too.
	ofTopic bool
}

func (c *Client) claim(
	ctx context.Context, log, cursor string, options ClaimOptions, terms workerTerms,
) (claimAnswer, *Error) {
	if options.Attempt == [16]byte{} {
		options.Attempt = NewProducerID()
	}
	request := &pb.ClaimRequest{
		Log:           log,
		Cursor:        cursor,
		Incarnation:   optional(options.Incarnation),
		Attempt:       options.Attempt[:],
		Worker:        options.Worker,
		MaxRecords:    uint32(max(options.MaxRecords, 0)),
		MaxDeliveries: uint32(terms.maxDeliveries),
		Compacted:     terms.ofTopic,
	}
	if options.Lease > 0 {
		request.LeaseMs = wholeMilliseconds(options.Lease)
	}
	if options.Create {
		request.Create = &pb.NewCursor{Mode: modeToWire(options.Shared), Start: options.Start.toWire()}
	}
	answer, at, err := perform(ctx, c, writeCall(log, true), c.claimAttempt(request))
	if err != nil {
		return claimAnswer{}, err
	}
	c.siteOf(at).routing.confirm(log, at, answer.Stamp)
	if !terms.ofTopic {
		c.warnOfPartitions(log, answer.Partitions)
		c.warnOfCompacted(log, answer.SkipsCompacted)
	}
	claimed := Claimed{
		Claim:       answer.GetClaim(),
		Holder:      answer.Holder,
		NextOffset:  answer.NextOffset,
		State:       answer.State,
		Incarnation: answer.Incarnation,
		Position:    positionFromWire(answer.Position),
	}
	for _, span := range answer.Handed {
		claimed.Handed = append(claimed.Handed, Handed{span.FromOffset, span.GetToOffset(), int(span.Deliveries)})
	}
	if answer.RetryAfterMs != nil {
		claimed.RetryAfter = max(milliseconds(*answer.RetryAfterMs), time.Millisecond)
	}
	if missed := answer.Missed; missed != nil {
		claimed.Missed = &Missed{Offsets{missed.FromOffset, missed.ToOffset}, missed.Records}
	}
	return claimAnswer{claimed, answer.Full}, nil
}

// Acknowledgement says what a worker has done with its records.
type Acknowledgement struct {
	Log    string
	Cursor string
	// Claim is [Claimed.Claim].
	Claim uint64
	// Done are the records that need no more work. For an ordered cursor, everything up to the last of them.
	Done []Offsets
	// Back are given back, to be delivered again. For an ordered cursor, that ends the claim.
	Back []Offsets
	// Release gives back everything that is left, and ends the claim.
	Release bool
	// Delay is the time before the records in Back are delivered again.
	Delay time.Duration
	// Lease renews the lease. 0: it stays as it is.
	Lease time.Duration
	// State is kept with the cursor and returned with each claim, for example a position in another source. At most
	// [MaxCursorStateBytes]. nil: it stays as it is.
	State []byte
	// Incarnation must be the log's, else [ErrLogRecreated]. 0: any.
	Incarnation uint64
	// DeadLetterLog makes the cursor count the records in Done as dead letters that were moved to this log. With
	// [Client.AppendAndAcknowledge], there must be a part for that log.
	DeadLetterLog string
}

func (a Acknowledgement) toWire() *pb.Acknowledgement {
	spans := func(all []Offsets) []*pb.OffsetSpan {
		wire := make([]*pb.OffsetSpan, len(all))
		for at, span := range all {
			wire[at] = &pb.OffsetSpan{FromOffset: span.From, ToOffset: span.To}
		}
		return wire
	}
	wire := &pb.Acknowledgement{
		Log:           a.Log,
		Cursor:        a.Cursor,
		Incarnation:   optional(a.Incarnation),
		Claim:         a.Claim,
		Done:          spans(a.Done),
		Back:          spans(a.Back),
		Release:       a.Release,
		DelayMs:       uint64(max(a.Delay, 0) / time.Millisecond),
		State:         a.State,
		DeadLetterLog: a.DeadLetterLog,
	}
	if a.Lease > 0 {
		wire.LeaseMs = new(wholeMilliseconds(a.Lease))
	}
	return wire
}

// Acknowledge says what a worker has done with its records, gives records back, or renews the lease. It returns the
// offset below which everything is acknowledged. It is idempotent. It fails with [ErrClaimLost] if another worker has
// taken over.
func (c *Client) Acknowledge(ctx context.Context, acknowledgement Acknowledgement) (uint64, error) {
	offset, err := c.acknowledge(ctx, acknowledgement.toWire())
	if err != nil {
		return 0, err
	}
	return offset, nil
}

func (c *Client) acknowledge(ctx context.Context, acknowledgement *pb.Acknowledgement) (uint64, *Error) {
	request := &pb.AcknowledgeRequest{Acknowledgement: acknowledgement}
	answer, at, err := perform(ctx, c, writeCall(acknowledgement.Log, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.AcknowledgeResponse, error) {
			return stub.Acknowledge(ctx, request)
		}))
	if err != nil {
		return 0, err
	}
	c.siteOf(at).routing.confirm(acknowledgement.Log, at, answer.Stamp)
	return answer.CursorOffset, nil
}

// Ends a claim, so that it doesn't count as a delivery. A claim that was lost has ended already.
func (c *Client) releaseUntried(ctx context.Context, log, cursor string, claimed Claimed) *Error {
	release := Acknowledgement{
		Log: log, Cursor: cursor, Claim: claimed.Claim, Incarnation: claimed.Incarnation, Release: true,
	}.toWire()
	release.UntriedFrom = new(uint64(0))
	if _, err := c.acknowledge(ctx, release); err != nil && err.Kind != ErrClaimLost {
		return err
	}
	return nil
}
