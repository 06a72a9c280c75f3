package main

import (
	"cmp"
	"context"

	"quorate"
)

// The example in docs/applications/locks.md.
func withLock(
	ctx context.Context, client *quorate.Client, name string, step func(ctx context.Context, token uint64) (bool, error),
) error {
	lock, err := client.Lock(ctx, name, quorate.LockOptions{})
	if err != nil {
		return err
	}
	for more := true; more; {
		// The context is canceled when the lock is lost.
		more, err = step(lock.Context(), lock.Token())
		if err = cmp.Or(lock.Err(), err); err != nil {
			// A failed step may still take effect, so the next holder waits until the lease expires.
			lock.Abandon()
			return err
		}
	}
	return lock.Release()
}
