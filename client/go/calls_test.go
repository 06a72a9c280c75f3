package quorate_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"quorate"
)

func TestHintIsFollowedAndRemembered(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.leader = 2
		client := cluster.client()
		// With ids of their own, so that there are no calls to end the producers.
		options := quorate.AppendOptions{Producer: quorate.NewProducerID()}
		for n := range uint64(5) {
			options.Sequence = n
			appended, err := client.AppendWith(t.Context(), "l", records("a"), options)
			check(t, err)
			if appended.FirstOffset != n {
				t.Errorf("offset %d instead of %d", appended.FirstOffset, n)
			}
		}
		if calls := cluster.callCounts(); calls != [3]int{1, 0, 5} {
			t.Errorf("the nodes were called %v times", calls)
		}
		// One address is enough to find it.
		alone := cluster.options()
		alone.Endpoints = alone.Endpoints[:1]
		client, err := quorate.New(alone)
		check(t, err)
		defer client.Close()
		options.Sequence++
		_, err = client.AppendWith(t.Context(), "l", records("a"), options)
		check(t, err)
	})
}

func TestConcurrentAppendsTravelTogether(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		offsets := make([]uint64, 500)
		var callers sync.WaitGroup
		for n := range offsets {
			callers.Go(func() {
				appended, err := client.Append(t.Context(), "l", quorate.Text(strconv.Itoa(n)))
				if err != nil {
					t.Error(err)
				}
				offsets[n] = appended.FirstOffset
			})
		}
		callers.Wait()
		values := cluster.values()
		for n, offset := range offsets {
			if values[offset] != strconv.Itoa(n) {
				t.Fatalf("caller %d got offset %d, which has %q", n, offset, values[offset])
			}
		}
		if len(values) != len(offsets) || cluster.writes > len(offsets)/4 {
			t.Errorf("%d records in %d batches", len(values), cluster.writes)
		}
	})
}

func TestAppendsOfAllCallersArriveOnceUnderRandomFaults(t *testing.T) {
	for seed := range uint64(20) {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.onWrite = randomFaults(seed)
			client := cluster.client()
			var callers sync.WaitGroup
			for caller := range 10 {
				callers.Go(func() {
					for n := range 20 {
						_, err := client.Append(t.Context(), "l", quorate.Text(strconv.Itoa(caller*20+n)))
						if err != nil {
							t.Errorf("seed %d: %v", seed, err)
						}
					}
				})
			}
			callers.Wait()
			found := cluster.values()
			expected := numbered(200)
			slices.Sort(found)
			slices.Sort(expected)
			if !slices.Equal(found, expected) {
				t.Errorf("seed %d: the log has %d records: %v", seed, len(found), found)
			}
		})
	}
}

// The first caller looks up the log for all.
func TestEachCallerHasItsOwnDeadline(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		cluster.down = [3]bool{true, true, true}
		timeouts := []time.Duration{2 * time.Second, time.Second, 10 * time.Second}
		failures, took := make([]error, len(timeouts)), make([]time.Duration, len(timeouts))
		began := time.Now()
		var callers sync.WaitGroup
		for at, timeout := range timeouts {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				_, failures[at] = client.Append(ctx, "l", quorate.Text("a"))
				took[at] = time.Since(began)
			})
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		cluster.locked(func() { cluster.down = [3]bool{} })
		callers.Wait()
		for at, timeout := range timeouts[:2] {
			// A call gives up early if the time is too short for a pause and another attempt.
			early := timeout - took[at]
			if details(t, failures[at]).Effect != quorate.EffectNone || early < 0 || early > 150*time.Millisecond {
				t.Errorf("%v after %v instead of %v", failures[at], took[at], timeout)
			}
		}
		check(t, failures[2])
		expectValues(t, cluster, "a")
	})
}

func TestPermissionToAppendIsEnoughToAppend(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.appendOnly = true
		cluster.held = make(chan struct{})
		client := cluster.client()
		producer := openProducer(t, client, quorate.ProducerOptions{})
		for n := range 3 {
			_, err := producer.AppendBatch(t.Context(), quorate.Text(strconv.Itoa(n)))
			check(t, err)
		}
		synctest.Wait()
		if cluster.mostUnanswered != 1 {
			t.Errorf("%d batches were sent before it was known to which log", cluster.mostUnanswered)
		}
		close(cluster.held)
		check(t, producer.Flush(t.Context()))
		// A log of the same name is another log.
		cluster.locked(func() { cluster.state.create("l") })
		_, err := submit(t, producer, "3").Wait(t.Context())
		expectFailure(t, err, quorate.ErrLogRecreated, quorate.EffectNone)
		_, err = client.Append(t.Context(), "l", quorate.Text("0"))
		check(t, err)
		expectValues(t, cluster, "0")
	})
}

// Nodes accept about a thousand streams on one connection.
func TestProducersOfManyLogsShareAConnection(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		for n := range 1000 {
			log := strconv.Itoa(n)
			cluster.locked(func() { cluster.state.create(log) })
			_, err := client.Append(t.Context(), log, quorate.Text("a"))
			check(t, err)
			time.Sleep(time.Millisecond)
		}
		if cluster.mostStreams > 500 {
			t.Errorf("%d streams were open", cluster.mostStreams)
		}
	})
}

func TestConditionalAppendSurvivesALostAnswer(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		cluster.onWrite = func(write int) fault {
			if write == 2 {
				return cutAfter
			}
			return fine
		}
		at := func(offset uint64) quorate.AppendOptions { return quorate.AppendOptions{ExpectedOffset: &offset} }
		_, err := client.AppendWith(t.Context(), "l", records("a"), at(0))
		check(t, err)
		appended, err := client.AppendWith(t.Context(), "l", records("b"), at(1))
		check(t, err)
		if appended.FirstOffset != 1 || appended.Deduplicated {
			t.Errorf("%+v", appended)
		}
		_, err = client.AppendWith(t.Context(), "l", records("c"), at(1))
		mismatch := expectFailure(t, err, quorate.ErrOffsetMismatch, quorate.EffectNone)
		if mismatch.NextOffset == nil || *mismatch.NextOffset != 2 {
			t.Errorf("%+v", mismatch)
		}
		expectValues(t, cluster, "a", "b")
	})
}

func TestOnlyRepeatableCallsAreRepeated(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		cluster.fill(5, 1)
		cluster.onWrite = func(write int) fault {
			if write%2 == 1 {
				return cutAfter
			}
			return fine
		}
		created, err := client.CreateLog(t.Context(), "new", quorate.CreateOptions{IfAbsent: true})
		check(t, err)
		if created.New {
			t.Error("the first attempt created it")
		}
		start, err := client.TrimLog(t.Context(), "l", 3, quorate.ChangeOptions{})
		check(t, err)
		if start != 3 || cluster.writes != 4 {
			t.Errorf("start %d after %d writes", start, cluster.writes)
		}
		cluster.onWrite = func(int) fault { return cutAfter }
		_, err = client.CreateLog(t.Context(), "newer", quorate.CreateOptions{})
		expectFailure(t, err, quorate.ErrUnavailable, quorate.EffectUnknown)
		err = client.DeleteLog(t.Context(), "new", quorate.ChangeOptions{})
		expectFailure(t, err, quorate.ErrUnavailable, quorate.EffectUnknown)
		_, err = client.AppendMulti(t.Context(), quorate.AppendPart{Log: "l", Records: records("a")})
		expectFailure(t, err, quorate.ErrUnavailable, quorate.EffectUnknown)
		if cluster.writes != 7 {
			t.Errorf("%d writes: one was repeated", cluster.writes)
		}
	})
}

func TestSeveralLogsAtOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		_, err := client.CreateLog(t.Context(), "m", quorate.CreateOptions{})
		check(t, err)
		appended, err := client.AppendMulti(t.Context(),
			quorate.AppendPart{Log: "l", Records: records("a")},
			quorate.AppendPart{Log: "m", Records: records("b", "c")})
		check(t, err)
		if len(appended) != 2 || appended[0].NextOffset != 1 || appended[1].NextOffset != 2 {
			t.Errorf("%+v", appended)
		}
		_, err = client.AppendMulti(t.Context())
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	})
}

func TestRetention(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(20, 1)
		client := cluster.client()
		for _, limits := range []quorate.Retention{
			{},
			{MaxRecords: 5},
			{MaxAge: time.Hour, MaxBytes: 7, MaxRecords: 20, RefuseWhenFull: true, DeleteIdle: time.Minute},
		} {
			retained, err := client.SetRetention(t.Context(), "l", limits, quorate.ChangeOptions{})
			check(t, err)
			if retained.Retention != limits || retained.FirstKept != 20-limits.MaxRecords {
				t.Errorf("%+v after %+v", retained, limits)
			}
		}
	})
}

func TestValuesThatWouldLoseRecordsAreRefused(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(20, 1)
		client, ctx := cluster.client(), t.Context()
		seven := quorate.Retention{MaxAge: 7}
		_, created := client.CreateLog(ctx, "new", quorate.CreateOptions{Retention: seven})
		_, retained := client.SetRetention(ctx, "l", seven, quorate.ChangeOptions{})
		_, limited := client.SetTableLimits(ctx, "l", quorate.TableLimits{DefaultTTL: 7}, quorate.ChangeOptions{})
		_, held := client.SetCursor(ctx, "l", "c", quorate.CursorOptions{Hold: &quorate.CursorHold{MaxAge: 7}})
		_, topic := client.CreateTopic(ctx, "t", quorate.TopicOptions{MaxAge: 7})
		_, rewound := client.RewindTopic(ctx, "l", "c", quorate.FromTime(time.Now().Add(time.Hour)))
		for i, err := range []error{created, retained, limited, held, topic, rewound} {
			if !errors.Is(err, quorate.ErrInvalid) {
				t.Errorf("call %d: %v", i, err)
			}
		}
	})
}

func TestContextLimitsEveryCall(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		cluster.onWrite = func(int) fault { return mute }
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		began := time.Now()
		_, err := client.Append(ctx, "l", quorate.Text("a"))
		expectFailure(t, err, quorate.ErrDeadline, quorate.EffectUnknown)
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != 100*time.Millisecond {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err = client.AppendWith(ctx, "l", records("b"), quorate.AppendOptions{})
		expectFailure(t, err, quorate.ErrCanceled, quorate.EffectUnknown)
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		// Without a deadline, the client's own counts.
		cluster.locked(func() { cluster.leader = -1 })
		began = time.Now()
		err = client.DeleteLog(t.Context(), "l", quorate.ChangeOptions{})
		if details(t, err).Effect != quorate.EffectNone || time.Since(began) > 10*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestNodesThatAreGoneHaveNoEffect(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		options := cluster.options()
		options.Endpoints = []string{"127.0.0.1:9", address(0)}
		client, err := quorate.New(options)
		check(t, err)
		defer client.Close()
		_, err = client.AppendMulti(t.Context(), quorate.AppendPart{Log: "l", Records: records("a")})
		check(t, err)
		options.Endpoints, options.Timeout = options.Endpoints[:1], time.Second
		alone, err := quorate.New(options)
		check(t, err)
		defer alone.Close()
		_, err = alone.AppendMulti(t.Context(), quorate.AppendPart{Log: "l", Records: records("a")})
		gone := expectFailure(t, err, quorate.ErrUnavailable, quorate.EffectNone)
		if !gone.Retryable || !errors.Is(err, quorate.ErrUnavailable) {
			t.Error(err)
		}
	})
}

func TestLogsAreListedPageByPage(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		for n := range 5 {
			_, err := client.CreateLog(t.Context(), fmt.Sprintf("tenant/%d", n), quorate.CreateOptions{})
			check(t, err)
		}
		names := []string{}
		for log, err := range client.Logs(t.Context(), "tenant/", quorate.Consistency{}) {
			check(t, err)
			names = append(names, log.Name)
		}
		if !slices.Equal(names, []string{"tenant/0", "tenant/1", "tenant/2", "tenant/3", "tenant/4"}) {
			t.Error(names)
		}
	})
}

func TestClosedClientRefusesEverything(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		ticket := submit(t, openProducer(t, client, quorate.ProducerOptions{}), "a")
		_, err := client.Append(t.Context(), "l", quorate.Text("b"))
		check(t, err)
		tailer, err := client.Tail(t.Context(), "l", quorate.TailOptions{})
		check(t, err)
		check(t, client.Close())
		check(t, client.Close())
		_, err = ticket.Wait(t.Context())
		check(t, err)
		if len(cluster.values()) != 2 || cluster.producers() != 0 {
			t.Errorf("%v, %d producers", cluster.values(), cluster.producers())
		}
		_, err = client.Append(t.Context(), "l", quorate.Text("c"))
		expectFailure(t, err, quorate.ErrClosed, quorate.EffectNone)
		_, err = client.AppendWith(t.Context(), "l", records("c"), quorate.AppendOptions{})
		expectFailure(t, err, quorate.ErrClosed, quorate.EffectNone)
		_, err = tailer.Next(t.Context())
		expectFailure(t, err, quorate.ErrClosed, quorate.EffectNone)
	})
}

func TestCloseLeavesNoGoroutineBehind(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(100, 1)
		client := cluster.client()
		submit(t, openProducer(t, client, quorate.ProducerOptions{}), "a")
		_, err := client.Append(t.Context(), "l", quorate.Text("b"))
		check(t, err)
		// Both have messages that nobody reads.
		_, err = client.Tail(t.Context(), "l", quorate.TailOptions{From: quorate.FromOffset(0)})
		check(t, err)
		_, err = client.Read(t.Context(), "l", quorate.ReadOptions{})
		check(t, err)
		check(t, client.Close())
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		if bytes.Contains(stacks, []byte("\nquorate.(")) {
			t.Errorf("%s", stacks)
		}
		synctest.Wait()
		stacks = stacks[:runtime.Stack(stacks[:cap(stacks)], true)]
		if bytes.Contains(stacks, []byte("http2Client")) {
			t.Errorf("a connection is left: %s", stacks)
		}
	})
}

// No answer will ever come. Closing gives up after the client's timeout, and its callers learn that the effect is
// unknown.
func TestCloseEndsWithoutAQuorum(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		producer := openProducer(t, client, quorate.ProducerOptions{})
		cluster.onWrite = func(int) fault { return mute }
		ticket := submit(t, producer, "a")
		began := time.Now()
		expectFailure(t, client.Close(), quorate.ErrDeadline, quorate.EffectUnknown)
		if took := time.Since(began); took > 11*time.Second {
			t.Errorf("it took %v", took)
		}
		_, err := ticket.Wait(t.Context())
		expectFailure(t, err, quorate.ErrClosed, quorate.EffectUnknown)
	})
}

func TestInvalidRequestsAreNotSent(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		big := make([]byte, quorate.MaxRecordBytes+1)
		for name, records := range map[string][]quorate.Record{
			"no record":                     {},
			"a large record":                {{Value: big}},
			"a large batch":                 {{Value: big[:quorate.MaxBatchBytes]}, {}},
			"a long key":                    {{Key: big[:quorate.MaxKeyBytes+1]}},
			"many headers":                  {{Headers: make([]quorate.Header, quorate.MaxRecordHeaders+1)}},
			"a header that no one can read": {{Headers: []quorate.Header{{Name: "\xff"}}}},
			"a deletion without a key":      {{Deleted: true}},
		} {
			_, err := client.Append(t.Context(), "l", records...)
			if !errors.Is(err, quorate.ErrInvalid) {
				t.Errorf("%s: %v", name, err)
			}
		}
		_, err := client.Append(t.Context(), "\xff", quorate.Text("a"))
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
		if calls := cluster.callCounts(); calls != [3]int{} {
			t.Errorf("the nodes were called %v times", calls)
		}
	})
	for _, endpoints := range [][]string{
		nil, {""}, {"node1"}, {"node1:0"}, {"node1:70000"}, {"ftp://node1:1"}, {"https://node1:1"},
	} {
		client, err := quorate.New(quorate.Options{Endpoints: endpoints})
		if client != nil || !errors.Is(err, quorate.ErrInvalid) {
			t.Errorf("%q: %v", endpoints, err)
		}
	}
}

func TestEnvironment(t *testing.T) {
	t.Setenv("QUORATE_ENDPOINTS", "https://node1:7101, 7102,node2:7101/")
	t.Setenv("QUORATE_CA", "ca.pem")
	t.Setenv("QUORATE_CERTIFICATE", "client.pem")
	t.Setenv("QUORATE_KEY", "client.key")
	t.Setenv("QUORATE_TOKEN_FILE", "token")
	found := quorate.FromEnvironment()
	if !slices.Equal(found.Endpoints, []string{"https://node1:7101", "https://node1:7102", "https://node2:7101"}) {
		t.Error(found.Endpoints)
	}
	files := []string{found.CAFile, found.CertificateFile, found.KeyFile, found.TokenFile}
	if !slices.Equal(files, []string{"ca.pem", "client.pem", "client.key", "token"}) {
		t.Error(files)
	}
	t.Setenv("QUORATE_ENDPOINTS", "")
	found = quorate.FromEnvironment()
	if !slices.Equal(found.Endpoints, []string{"127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"}) {
		t.Error(found.Endpoints)
	}
}
