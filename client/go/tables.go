package quorate

import (
	"context"
	"time"

	pb "quorate/internal/quoratev1"
)

// TableLimits limit the rows of a table. Its log has a [Retention] of its own.
type TableLimits struct {
	// MaxBytes: a write that would make [TableInfo.Bytes] grow past this fails with [ErrTableFull]. 0: no limit.
	MaxBytes uint64
	// KeepDeletions is how long deletions are remembered for [ScanOptions.FromOffset]. 0: one day.
	KeepDeletions time.Duration
	// DefaultTTL: rows without a [Record.TTL] expire this long after they were written. 0 or [NeverExpire]: none.
	DefaultTTL time.Duration
	// Unset are the limits that [Client.SetTableLimits] removes.
	Unset Limit
}

func (l TableLimits) toWire() *pb.TableLimits {
	wire := &pb.TableLimits{MaxBytes: optional(l.MaxBytes)}
	if l.KeepDeletions > 0 {
		wire.KeepDeletionsMs = new(uint64(l.KeepDeletions / time.Millisecond))
	}
	if l.DefaultTTL > 0 {
		wire.DefaultTtlMs = new(ttlToWire(l.DefaultTTL))
	}
	return wire
}

// TableInfo describes the rows of a table.
type TableInfo struct {
	// Keys is the number of rows, and Bytes the size of their serialized records.
	Keys   uint64
	Bytes  uint64
	Limits TableLimits
	// Incomplete: the table is a copy that still lacks rows. Gets and scans fail with [ErrUnavailable].
	Incomplete bool
}

func tableFromWire(table *pb.TableInfo) *TableInfo {
	if table == nil {
		return nil
	}
	limits := TableLimits{
		MaxBytes:      table.Limits.GetMaxBytes(),
		KeepDeletions: milliseconds(table.Limits.GetKeepDeletionsMs()),
		DefaultTTL:    milliseconds(table.Limits.GetDefaultTtlMs()),
	}
	return &TableInfo{table.Keys, table.Bytes, limits, table.Incomplete}
}

// CreateTable creates a log that is a [Table] for its whole life. A table that exists already keeps its limits.
//
// It fails with [ErrLogExists] if the name is taken by an ordinary log, even with [CreateOptions.IfAbsent].
func (c *Client) CreateTable(
	ctx context.Context, name string, options CreateOptions, limits TableLimits,
) (CreatedLog, error) {
	if err := limits.check(); err != nil {
		return CreatedLog{}, err
	}
	created, err := c.create(ctx, name, options, limits.toWire())
	if err != nil {
		return CreatedLog{}, err
	}
	return created, nil
}

// SetTableLimits sets the limits of a table that are not 0, removes those in [TableLimits.Unset], and keeps the others.
// A table that exceeds the new limits keeps its rows. In a topic, it changes every partition.
func (c *Client) SetTableLimits(
	ctx context.Context, name string, limits TableLimits, options ChangeOptions,
) (LogInfo, error) {
	if err := limits.check(); err != nil {
		return LogInfo{}, err
	}
	request := &pb.SetTableLimitsRequest{Name: name, Limits: limits.toWire(), Incarnation: optional(options.Incarnation)}
	request.Unset = limits.Unset.toWire()
	request.SingleLog = c.asLogs
	answer, at, err := perform(ctx, c, writeCall(name, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.SetTableLimitsResponse, error) {
			return stub.SetTableLimits(ctx, request)
		}))
	if err != nil {
		return LogInfo{}, err
	}
	if answer.Log == nil {
		return LogInfo{}, incomplete("log", at)
	}
	c.siteOf(at).routing.confirm(name, at, answer.Stamp)
	return logFromWire(answer.Log), nil
}
