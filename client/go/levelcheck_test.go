package quorate_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorate"
	pb "quorate/internal/quoratev1"
)

// A client that knows only the leader.
func clientOfLeader(t *testing.T, options quorate.Options) *quorate.Client {
	options.Endpoints = []string{address(0)}
	client, err := quorate.New(options)
	check(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func expectLevelChecks(t *testing.T, cluster *fakeCluster, expected int) {
	t.Helper()
	cluster.locked(func() {
		if cluster.levelChecks != expected {
			t.Errorf("%d checks instead of %d", cluster.levelChecks, expected)
		}
	})
}

func TestNodeOfAnEarlierReleaseGetsNoCallUntilItIsUpgraded(t *testing.T) {
	for name, makeOld := range map[string]func(*fakeCluster){
		"it reports no level": func(cluster *fakeCluster) { cluster.formatLevel = 0 },
		"its level is lower":  func(cluster *fakeCluster) { cluster.formatLevel-- },
		"it lacks the RPC": func(cluster *fakeCluster) {
			cluster.levelRefusal = status.Error(codes.Unimplemented, "unknown method")
		},
	} {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			makeOld(cluster)
			client, ctx := cluster.client(), t.Context()
			_, _, describeErr := client.DescribeLog(ctx, "l", quorate.Consistency{})
			_, readErr := client.Read(ctx, "l", quorate.ReadOptions{})
			_, createErr := client.CreateLog(ctx, "new", quorate.CreateOptions{})
			_, appendErr := client.Append(ctx, "l", quorate.Text("a"))
			for _, err := range []error{describeErr, readErr, createErr, appendErr} {
				failure := expectFailure(t, err, quorate.ErrUnsupported, quorate.EffectNone)
				if failure.Retryable || !strings.Contains(failure.Message, "finish the cluster's upgrade first") {
					t.Errorf("%s: %+v", name, failure)
				}
			}
			if calls := cluster.callCounts(); calls != [3]int{} {
				t.Errorf("%s: the nodes got %v calls", name, calls)
			}

			cluster.locked(func() { cluster.formatLevel, cluster.levelRefusal = quorate.RequiredLevel, nil })
			_, err := client.Append(ctx, "l", quorate.Text("b"))
			check(t, err)
			expectValues(t, cluster, "b")
		})
	}
}

func TestConcurrentFirstCallsShareOneCheck(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.levelDelay = time.Second
		client := clientOfLeader(t, cluster.options())
		for range 2 {
			var calls sync.WaitGroup
			for range 10 {
				calls.Go(func() {
					if _, _, err := client.DescribeLog(t.Context(), "l", quorate.Consistency{}); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
		}
		expectLevelChecks(t, cluster, 1)
	})
}

func TestEachCallWaitsForTheCheckUntilItsOwnDeadline(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.levelDelay = 2 * time.Second
		client := clientOfLeader(t, cluster.options())
		var calls sync.WaitGroup
		// The first call sends the check, and abandons it while the last one still waits.
		for _, timeout := range []time.Duration{time.Second, 500 * time.Millisecond, time.Minute} {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				_, err := client.Fence(ctx, "l", quorate.FenceOptions{})
				if timeout > cluster.levelDelay {
					check(t, err)
					return
				}
				expectFailure(t, err, quorate.ErrDeadline, quorate.EffectNone)
				if took := time.Since(began); took != timeout {
					t.Errorf("a call with a timeout of %v took %v", timeout, took)
				}
			})
			synctest.Wait()
		}
		calls.Wait()
	})
}

func TestNewConnectionIsCheckedAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		options := cluster.options()
		dial := options.DialContext
		opened := make(chan net.Conn, 2)
		options.DialContext = func(ctx context.Context, address string) (net.Conn, error) {
			connection, err := dial(ctx, address)
			opened <- connection
			return connection, err
		}
		client := clientOfLeader(t, options)
		_, err := client.Fence(t.Context(), "l", quorate.FenceOptions{})
		check(t, err)

		cluster.locked(func() { cluster.formatLevel = 0 })
		check(t, (<-opened).Close())
		synctest.Wait()
		_, err = client.Fence(t.Context(), "l", quorate.FenceOptions{})
		expectFailure(t, err, quorate.ErrUnsupported, quorate.EffectNone)
		expectLevelChecks(t, cluster, 2)
	})
}

func TestNodeThatRefusesTheCheckStillServesReads(t *testing.T) {
	for kind, expected := range map[pb.ErrorKind]quorate.Kind{
		// It is being salvaged.
		pb.ErrorKind_ERROR_KIND_UNSUPPORTED: quorate.ErrUnsupported,
		// It has lost its majority, and only its administrators may read.
		pb.ErrorKind_ERROR_KIND_UNAVAILABLE: quorate.ErrUnavailable,
	} {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.levelRefusal = statusOf(refusal(kind))
			cluster.fill(1, 1)
			client := cluster.client()
			_, _, err := client.DescribeLog(t.Context(), "l", quorate.Consistency{})
			check(t, err)
			if read := recordsOf(t, client, "l"); len(read) != 1 {
				t.Errorf("it read %v", read)
			}
			_, err = client.Fence(t.Context(), "l", quorate.FenceOptions{})
			expectFailure(t, err, expected, quorate.EffectNone)
		})
	}
}

func TestConnectionThatBreaksDuringTheCheckLeavesNoDoubtAboutAWrite(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.levelRefusal = errCut
		client := cluster.client()
		_, err := client.Fence(t.Context(), "l", quorate.FenceOptions{})
		expectFailure(t, err, quorate.ErrUnavailable, quorate.EffectNone)

		time.AfterFunc(time.Second, func() { cluster.locked(func() { cluster.levelRefusal = nil }) })
		_, err = client.Fence(t.Context(), "l", quorate.FenceOptions{})
		check(t, err)
	})
}
