package quorate

import (
	"context"
	"math"
	"time"

	pb "quorate/internal/quoratev1"
)

// NeverExpire is the time to live of a row that stays although its table has a [TableLimits.DefaultTTL].
const NeverExpire = time.Duration(math.MaxInt64)

// PutWithTTL returns a record that sets the row of a key until it expires. The row then reads as absent.
func PutWithTTL(key string, value []byte, ttl time.Duration) Record {
	return Record{Key: []byte(key), Value: value, TTL: &ttl}
}

// PutWithTTL is like [Table.Put], for a row that expires after a positive time. A later put replaces that time.
func (t *Table) PutWithTTL(
	ctx context.Context, key string, value []byte, ttl time.Duration, conditions ...KeyCondition,
) (Appended, error) {
	return t.Write(ctx, []Record{PutWithTTL(key, value, ttl)}, AppendOptions{}, conditions...)
}

// Rounds a positive time up, because 0 means "never" on the wire.
func ttlToWire(ttl time.Duration) uint64 {
	if ttl == NeverExpire {
		return 0
	}
	return uint64((ttl-1)/time.Millisecond) + 1
}

func ttlFromWire(ms uint64) time.Duration {
	if ms == 0 {
		return NeverExpire
	}
	return milliseconds(ms)
}

func (l TableLimits) check() *Error {
	if l.DefaultTTL < 0 {
		return newError(ErrInvalid, "a time to live must be positive, not %v", l.DefaultTTL)
	}
	return checkUnits(l.DefaultTTL, l.KeepDeletions)
}

func defaultTTLOf(log *pb.LogInfo) time.Duration {
	return milliseconds(log.GetTable().GetLimits().GetDefaultTtlMs())
}

// This machine's clock decides only whether a cache answers. Whether the row has expired is up to the cluster.
func (r Row) mayHaveExpired(defaultTTL time.Duration) bool {
	ttl := defaultTTL
	if r.TTL != nil {
		ttl = *r.TTL
	}
	return ttl > 0 && ttl != NeverExpire && time.Since(r.Time) >= ttl
}
