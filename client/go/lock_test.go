package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"quorate"
	pb "quorate/internal/quoratev1"
)

func takeLock(t *testing.T, client *quorate.Client, name string, options quorate.LockOptions) *quorate.Lock {
	t.Helper()
	lock, err := client.Lock(t.Context(), name, options)
	check(t, err)
	return lock
}

func expectTaken(t *testing.T, client *quorate.Client, name string, wait time.Duration) quorate.LockHolder {
	t.Helper()
	lock, holder, err := client.TryLock(t.Context(), name, wait, quorate.LockOptions{})
	if err != nil || lock != nil {
		t.Fatalf("the lock is not taken: %v", err)
	}
	return holder
}

func expectFree(t *testing.T, client *quorate.Client, name string) *quorate.Lock {
	t.Helper()
	lock, holder, err := client.TryLock(t.Context(), name, 0, quorate.LockOptions{})
	if lock == nil {
		t.Fatalf("the lock is not free: %+v, %v", holder, err)
	}
	return lock
}

// Waits until the lock's context ends.
func expectLoss(t *testing.T, lock *quorate.Lock, kind quorate.Kind) {
	t.Helper()
	select {
	case <-lock.Context().Done():
	case <-time.After(time.Minute):
		t.Fatal("the lock is still held")
	}
	expectFailure(t, context.Cause(lock.Context()), kind, quorate.EffectNone)
	expectFailure(t, lock.Err(), kind, quorate.EffectNone)
}

func checkLocks(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	const name, log = "{k}", "_locks/{k}"
	createLogs(ctx, t, client, "{k}/out")
	_, err := client.Lock(ctx, name, quorate.LockOptions{Lease: 25 * time.Hour})
	expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)

	now := uint64(time.Now().UnixMilli())
	first := takeLock(t, client, name, quorate.LockOptions{Holder: "first"})
	holder := expectTaken(t, client, name, 0)
	if holder != (quorate.LockHolder{Name: "first", Token: first.Token()}) || first.Token() <= now {
		t.Errorf("%+v with token %d at %d", holder, first.Token(), now)
	}
	stored, err := client.DescribeCursor(ctx, log, "lock", quorate.Consistency{Level: quorate.Linearizable})
	if check(t, err); string(stored.State) != fmt.Sprintf(`{"token":%d,"lease_ms":30000}`, first.Token()) {
		t.Errorf("the state is %s", stored.State)
	}
	guardedAppend := func(lock *quorate.Lock) error {
		part := quorate.AppendPart{Log: "{k}/out", Records: records("guarded")}
		_, err := client.AppendAndAcknowledge(ctx, []quorate.Acknowledgement{lock.Acknowledgement()}, part)
		return err
	}
	check(t, guardedAppend(first))
	check(t, first.Release())
	expectLoss(t, first, quorate.ErrClosed)

	second := expectFree(t, client, name)
	if second.Token() <= first.Token() {
		t.Errorf("token %d follows %d", second.Token(), first.Token())
	}
	expectFailure(t, guardedAppend(first), quorate.ErrClaimLost, quorate.EffectNone)
	check(t, first.Release())
	expectTaken(t, client, name, 0)

	// An evicted holder may still be working.
	_, err = client.SetCursor(ctx, log, "lock", quorate.CursorOptions{To: quorate.AtOldest()})
	check(t, err)
	expectTaken(t, client, name, 0)
	check(t, second.Release())
}

func checkLockCommand(t *testing.T, cluster *realCluster, client *quorate.Client) {
	words := []string{
		"--profile", "/dev/null", "--endpoints", strings.Join(cluster.endpoints, ","),
		"lock", "command", "--wait", "0", "--", "sh", "-c", "echo $QUORATE_LOCK_TOKEN",
	}
	lock := takeLock(t, client, "command", quorate.LockOptions{})
	err := exec.Command(filepath.Join(cluster.binaries, "quorate"), words...).Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 75 {
		t.Errorf("the command did not find the lock taken: %v", err)
	}
	check(t, lock.Release())
	token, err := strconv.ParseUint(strings.TrimSpace(cluster.quorate(words...)), 10, 64)
	if check(t, err); token <= lock.Token() {
		t.Errorf("token %d follows %d", token, lock.Token())
	}
}

func TestLockIsRenewedUntilItIsReleased(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		ctx, cancel := context.WithCancel(t.Context())
		first, err := client.Lock(ctx, "a", quorate.LockOptions{Lease: 3 * time.Second})
		check(t, err)
		// The program may still be finishing its work.
		cancel()
		began := time.Now()
		expectTaken(t, client, "a", 10*time.Second)
		if took := time.Since(began); took != 10*time.Second || first.Err() != nil || first.Context().Err() == nil {
			t.Errorf("after %v: %v, %v", took, first.Err(), first.Context().Err())
		}
		ctx, cancel = context.WithTimeout(t.Context(), 1100*time.Millisecond)
		defer cancel()
		_, err = client.Lock(ctx, "a", quorate.LockOptions{})
		expectFailure(t, err, quorate.ErrDeadline, quorate.EffectNone)

		time.AfterFunc(time.Second, func() { _ = first.Release() })
		second := takeLock(t, client, "a", quorate.LockOptions{})
		check(t, client.Close())
		expectLoss(t, second, quorate.ErrClosed)
	})
}

func TestAbandonedLockIsFreeWhenItsLeaseExpires(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		lock := takeLock(t, client, "a", quorate.LockOptions{Lease: 3 * time.Second})
		lock.Abandon()
		expectLoss(t, lock, quorate.ErrClosed)
		expectTaken(t, client, "a", 2*time.Second)
		time.Sleep(2 * time.Second)
		expectFree(t, client, "a")
	})
}

func TestEvictedHolderLosesItsLockAtTheNextRenewal(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		lock := takeLock(t, client, "a", quorate.LockOptions{})
		_, err := client.SetCursor(t.Context(), "_locks/a", "lock", quorate.CursorOptions{To: quorate.AtOldest()})
		check(t, err)
		began := time.Now()
		expectLoss(t, lock, quorate.ErrClaimLost)
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("it was lost after %v", took)
		}
	})
}

func TestOutageStopsTheHolderInTimeButNotAWaiter(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		lock := takeLock(t, client, "a", quorate.LockOptions{Lease: 10 * time.Second})
		began := time.Now()
		waited := make(chan error, 1)
		go func() {
			_, err := client.Lock(t.Context(), "a", quorate.LockOptions{})
			waited <- err
		}()
		time.Sleep(100 * time.Millisecond)
		cluster.locked(func() { cluster.leader = -1 })
		expectLoss(t, lock, quorate.ErrClaimLost)
		if took := time.Since(began); took != 7*time.Second {
			t.Errorf("it was lost after %v", took)
		}
		time.Sleep(10 * time.Second)
		cluster.locked(cluster.moveLeader)
		check(t, <-waited)
	})
}

// Calls a function before a node handles a request. An error is the node's answer.
func beforeRequests(before func(ctx context.Context, node *fakeNode, request any) error) grpc.ServerOption {
	return grpc.UnaryInterceptor(
		func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if err := before(ctx, info.Server.(*fakeNode), request); err != nil {
				return nil, err
			}
			return handle(ctx, request)
		})
}

func TestShortLeaseSurvivesALeaderThatGoesSilent(t *testing.T) {
	silentFormerLeader := beforeRequests(func(ctx context.Context, node *fakeNode, _ any) error {
		isSilent := false
		node.cluster.locked(func() { isSilent = node.at == 0 && node.cluster.leader != 0 })
		if isSilent {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		lock := takeLock(t, cluster.client(), "a", quorate.LockOptions{Lease: 2 * time.Second})
		cluster.locked(cluster.moveLeader)
		time.Sleep(5 * time.Second)
		check(t, lock.Err())
	}, silentFormerLeader)
}

func TestFailedAttemptLeavesTheLockFree(t *testing.T) {
	fences := 0
	refuseFirstFence := beforeRequests(func(_ context.Context, _ *fakeNode, request any) error {
		if _, isFence := request.(*pb.FenceRequest); isFence {
			if fences++; fences == 1 {
				return statusOf(refusal(pb.ErrorKind_ERROR_KIND_NOT_ALLOWED))
			}
		}
		return nil
	})
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		_, err := client.Lock(t.Context(), "a", quorate.LockOptions{})
		expectFailure(t, err, quorate.ErrNotAllowed, quorate.EffectNone)
		expectFree(t, client, "a")
	}, refuseFirstFence)
}
