package quorate

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "quorate/internal/quoratev1"
)

// The stored form of scheduled records. proto/src/schedules.rs explains it.
const (
	scheduleKeyHeader = "schedule-key"
	scheduleAtHeader  = "schedule-at"
	maxLogNameBytes   = 255
)

// Due says when a scheduled record is appended. The zero value, like any time in the past, means at once.
type Due struct {
	delay time.Duration
	// Zero unless it replaces the delay.
	at time.Time
}

// DueIn is this long after the cluster has accepted the record.
func DueIn(delay time.Duration) Due { return Due{delay: delay} }

// DueAt is this time, on the cluster's clock.
func DueAt(at time.Time) Due { return Due{at: at} }

// Scheduled is a record that waits in a [Schedule].
type Scheduled struct {
	ID     string
	Due    time.Time
	Record Record
	// Partition is where it will be appended. It is 0 for a plain log.
	Partition int

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// The name of a log's schedule. It has the same tag, so both are always in one group.
func scheduleName(log string) (string, *Error) {
	before, rest, _ := strings.Cut(log, "{")
	tag, after, isClosed := strings.Cut(rest, "}")
	hasTag := isClosed && tag != ""
	var name string
	switch {
	case hasTag && before == "" && after == "":
		// With "-later", it would be the schedule of the log that is named like the tag.
		name = log + ".later"
	case hasTag:
		name = log + "-later"
	case !strings.Contains(log, "}"):
		name = "{" + log + "}-later"
	}
	if name == "" || len(name) > maxLogNameBytes {
		return "", newError(ErrInvalid, "the log %q can't have a schedule, because its name is too long, or has a } "+
			"but no {tag}", log)
	}
	return name, nil
}

// The row that makes a schedule append this record.
func scheduledRow(id string, record Record, due Due) (Record, *Error) {
	if record.Deleted || record.isNull() || record.TTL != nil || slices.ContainsFunc(record.Headers, isScheduleHeader) {
		return Record{}, newError(ErrInvalid, "a scheduled record can't have a null value, a time to live, or the "+
			"headers %s and %s", scheduleKeyHeader, scheduleAtHeader)
	}
	row := record
	row.Key = []byte(id)
	row.Headers = slices.Clone(record.Headers)
	if record.Key != nil {
		row.addHeader(Header{scheduleKeyHeader, record.Key}, false)
	}
	switch {
	case !due.at.IsZero():
		// Rounding up keeps the record from coming early.
		ms := max(due.at.Add(time.Millisecond-1).UnixMilli(), 0)
		row.addHeader(Header{scheduleAtHeader, strconv.AppendInt(nil, ms, 10)}, false)
	case due.delay > 0:
		row.TTL = new(min(due.delay, NeverExpire-1))
	default:
		// This is sent as 0, which a schedule takes for no delay.
		row.TTL = new(NeverExpire)
	}
	return row, nil
}

func isScheduleHeader(header Header) bool {
	return header.Name == scheduleKeyHeader || header.Name == scheduleAtHeader
}

func scheduledFromWire(wire *pb.Row, partition int) Scheduled {
	row := rowFromWire(wire)
	scheduled := Scheduled{
		ID:        string(row.Key),
		Due:       row.Time.Add(milliseconds(wire.GetRecord().GetTtlMs())),
		Record:    Record{Value: row.Value, Timestamp: row.Timestamp},
		Partition: partition,
	}
	nulls := row.nullHeaderSet()
	for at, header := range row.Headers {
		switch header.Name {
		case scheduleKeyHeader:
			scheduled.Record.Key = append([]byte{}, header.Value...)
		case scheduleAtHeader:
			// The node has checked the number.
			ms, _ := strconv.ParseUint(string(header.Value), 10, 64)
			scheduled.Due = time.UnixMilli(int64(min(ms, math.MaxInt64)))
		default:
			scheduled.Record.addHeader(header, nulls[at])
		}
	}
	return scheduled
}
