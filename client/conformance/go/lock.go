package main

import (
	"context"
	"fmt"
	"time"

	"quorate"
)

// The example in docs/applications/locks.md.
func withLock(ctx context.Context, client *quorate.Client, name string, step func(token uint64) (bool, error)) error {
	log := "_locks/" + name
	_, err := client.CreateLog(ctx, log, quorate.CreateOptions{IfAbsent: true})
	var claimed quorate.Claimed
	for err == nil && claimed.Claim == 0 {
		time.Sleep(min(claimed.RetryAfter, 250*time.Millisecond))
		claimed, err = client.Claim(ctx, log, "lock", quorate.ClaimOptions{Create: true})
	}
	if err != nil {
		return err
	}
	fenced, err := client.Fence(ctx, log, quorate.FenceOptions{MinEpoch: uint64(time.Now().UnixMilli()) + claimed.Claim})
	held := quorate.Acknowledgement{
		Log: log, Cursor: "lock", Claim: claimed.Claim, Incarnation: claimed.Incarnation,
		Lease: 30 * time.Second, State: fmt.Appendf(nil, `{"token":%d,"lease_ms":30000}`, fenced.WriterEpoch),
	}
	for more := true; err == nil && !held.Release; {
		if !more {
			held.Release = true
			held.State = []byte{}
		}
		if _, err = client.Acknowledge(ctx, held); err == nil && more {
			more, err = step(fenced.WriterEpoch)
		}
	}
	return err
}
