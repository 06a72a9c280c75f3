package quorate

import (
	"context"
	"time"

	pb "quorate/internal/quoratev1"
)

// Retention limits what a log keeps. As soon as one limit is exceeded, whole batches are trimmed, oldest first. A limit
// of 0 does not apply; the zero value keeps everything.
type Retention struct {
	// MaxAge: older records expire.
	MaxAge time.Duration
	// MaxBytes is the size of the stored batches. The newest batch stays, whatever its size.
	MaxBytes uint64
	// MaxRecords is the number of records. The newest batch stays, whatever its size.
	MaxRecords uint64
	// RefuseWhenFull: an append that would exceed MaxBytes or MaxRecords is refused with [ErrLogFull]. Otherwise
	// it is accepted, and the oldest records are trimmed.
	RefuseWhenFull bool
	// DeleteIdle: an empty log is deleted after this long without an append.
	DeleteIdle time.Duration
	// TrimAcknowledged: records are trimmed within seconds once every cursor of the log has acknowledged them and all
	// earlier ones. It trims nothing from a log without cursors.
	TrimAcknowledged bool
	// Unset are the limits that [Client.SetRetention] removes.
	Unset Limit
}

func (r Retention) check() *Error {
	return checkUnits(r.MaxAge, r.DeleteIdle)
}

func (r Retention) toWire() *pb.Retention {
	if r == (Retention{}) {
		return nil
	}
	limit := func(limit time.Duration) *uint64 {
		if limit <= 0 {
			return nil
		}
		return new(uint64(limit / time.Millisecond))
	}
	wire := &pb.Retention{
		MaxAgeMs:         limit(r.MaxAge),
		MaxBytes:         optional(r.MaxBytes),
		MaxRecords:       optional(r.MaxRecords),
		OnFull:           pb.OnFull_ON_FULL_TRIM_OLDEST,
		DeleteIdleMs:     limit(r.DeleteIdle),
		TrimAcknowledged: r.TrimAcknowledged,
	}
	if r.RefuseWhenFull {
		wire.OnFull = pb.OnFull_ON_FULL_REFUSE_APPENDS
	}
	return wire
}

func retentionFromWire(wire *pb.Retention) Retention {
	if wire == nil {
		return Retention{}
	}
	return Retention{
		MaxAge:           milliseconds(wire.GetMaxAgeMs()),
		MaxBytes:         wire.GetMaxBytes(),
		MaxRecords:       wire.GetMaxRecords(),
		RefuseWhenFull:   wire.OnFull == pb.OnFull_ON_FULL_REFUSE_APPENDS,
		DeleteIdle:       milliseconds(wire.GetDeleteIdleMs()),
		TrimAcknowledged: wire.TrimAcknowledged,
	}
}

// Retained is the result of [Client.SetRetention].
type Retained struct {
	// LogInfo describes the log after the change; from [Client.PreviewRetention], as it is.
	LogInfo
	// FirstKept is the first offset that the limits keep. Records below it are trimmed within a few seconds.
	FirstKept uint64
}

// SetRetention sets the given limits of a log, removes those in [Retention.Unset], and keeps the others. The zero value
// removes all limits. In a topic, it changes every partition, and the answer describes partition 0.
func (c *Client) SetRetention(
	ctx context.Context, name string, retention Retention, options ChangeOptions,
) (Retained, error) {
	return c.retain(ctx, retention, &pb.SetRetentionRequest{Name: name, Incarnation: optional(options.Incarnation)})
}

// PreviewRetention returns what [Client.SetRetention] would trim, and changes nothing. A topic with several partitions
// is refused.
func (c *Client) PreviewRetention(ctx context.Context, name string, retention Retention) (Retained, error) {
	return c.retain(ctx, retention, &pb.SetRetentionRequest{Name: name, DryRun: true})
}

func (c *Client) retain(ctx context.Context, retention Retention, request *pb.SetRetentionRequest) (Retained, error) {
	request.SingleLog = c.asLogs
	if err := retention.check(); err != nil {
		return Retained{}, err
	}
	if retention != (Retention{}) {
		request.Retention = retention.toWire()
		request.Unset = retention.Unset.toWire()
	}
	answer, at, err := perform(ctx, c, writeCall(request.Name, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.SetRetentionResponse, error) {
			return stub.SetRetention(ctx, request)
		}))
	if err != nil {
		return Retained{}, err
	}
	if answer.Log == nil {
		return Retained{}, incomplete("log", at)
	}
	c.siteOf(at).routing.confirm(request.Name, at, answer.Stamp)
	return Retained{logFromWire(answer.Log), answer.FirstKeptOffset}, nil
}
