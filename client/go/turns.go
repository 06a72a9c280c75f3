package quorate

import (
	"context"
	"time"
)

// How long a claim may keep the other partitions waiting. Its group may be down.
const claimTurn = 2 * time.Second

// Lets the partitions of one worker claim in turn. A crash counts as an attempt in every partition that the worker has
// claimed, so it claims no further one while a record has its last attempt. Otherwise a record that always crashes it
// would make dead letters of records that were never tried. It is nil if attempts are not limited.
type turns chan struct{}

// The right to claim. The zero value holds up nobody.
type turn struct{ expiry *time.Timer }

func (t turns) take(ctx context.Context) turn {
	if t == nil {
		return turn{}
	}
	select {
	case t <- struct{}{}:
		return turn{time.AfterFunc(claimTurn, func() { <-t })}
	case <-ctx.Done():
		return turn{}
	}
}

// Replaces the time limit, unless the turn has ended.
func (t turn) endAfter(limit time.Duration) {
	if t.expiry != nil && t.expiry.Stop() {
		t.expiry.Reset(limit)
	}
}
