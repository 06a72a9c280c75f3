package quorate

import (
	"time"

	pb "quorate/internal/quoratev1"
)

// Limit names limits that a change removes. Combine several with |.
type Limit uint32

// The limits of a [Retention], of [TableLimits] and of a [CursorHold], named after their fields.
const (
	LimitMaxAge           Limit = 1 << pb.LimitKind_LIMIT_KIND_MAX_AGE
	LimitMaxBytes         Limit = 1 << pb.LimitKind_LIMIT_KIND_MAX_BYTES
	LimitMaxRecords       Limit = 1 << pb.LimitKind_LIMIT_KIND_MAX_RECORDS
	LimitRefuseWhenFull   Limit = 1 << pb.LimitKind_LIMIT_KIND_REFUSE_WHEN_FULL
	LimitDeleteIdle       Limit = 1 << pb.LimitKind_LIMIT_KIND_DELETE_IDLE
	LimitTrimAcknowledged Limit = 1 << pb.LimitKind_LIMIT_KIND_TRIM_ACKNOWLEDGED
	LimitKeepDeletions    Limit = 1 << pb.LimitKind_LIMIT_KIND_KEEP_DELETIONS
	LimitDefaultTTL       Limit = 1 << pb.LimitKind_LIMIT_KIND_DEFAULT_TTL
)

func (l Limit) toWire() *pb.UnsetLimits {
	wire := &pb.UnsetLimits{}
	for kind := pb.LimitKind(0); l>>kind != 0; kind++ {
		if l&(1<<kind) != 0 {
			wire.Limits = append(wire.Limits, kind)
		}
	}
	return wire
}

// Refuses a limit that was written without its unit: Go takes `MaxAge: 7` for nanoseconds.
func checkUnits(limits ...time.Duration) *Error {
	for _, limit := range limits {
		if limit > 0 && limit < time.Millisecond {
			return newError(ErrInvalid, "a limit of %v lacks its unit: write it like %d * time.Hour", limit, int64(limit))
		}
	}
	return nil
}
