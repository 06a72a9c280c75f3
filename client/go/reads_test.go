package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"quorate"
)

func randomReadFaults(seed uint64) func(int) readFault {
	dice := rand.New(rand.NewPCG(seed, 1))
	return func(int) readFault {
		if dice.Float64() > 0.2 {
			return 0
		}
		return readFault(dice.IntN(int(skip)) + 1)
	}
}

// Reads everything, and checks that each record has its offset as its value.
func readAll(t *testing.T, client *quorate.Client, options quorate.ReadOptions) []uint64 {
	t.Helper()
	reader, err := client.Read(t.Context(), "l", options)
	check(t, err)
	offsets := []uint64{}
	for record, err := range reader.All(t.Context()) {
		check(t, err)
		if string(record.Value) != strconv.FormatUint(record.Offset, 10) {
			t.Fatalf("offset %d has the value %q", record.Offset, record.Value)
		}
		offsets = append(offsets, record.Offset)
	}
	return offsets
}

func span(from, to uint64) []uint64 {
	all := []uint64{}
	for ; from < to; from++ {
		all = append(all, from)
	}
	return all
}

func TestReadReturnsWhatWasRequested(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(100, 7)
		client := cluster.client()
		for _, row := range []struct {
			name     string
			options  quorate.ReadOptions
			from, to uint64
		}{
			{"everything", quorate.ReadOptions{}, 0, 100},
			{"from an offset", quorate.ReadOptions{From: quorate.FromOffset(40)}, 40, 100},
			{"from the end", quorate.ReadOptions{From: quorate.FromOffset(100)}, 100, 100},
			{"from a time", quorate.ReadOptions{From: quorate.FromTime(time.UnixMilli(41))}, 40, 100},
			{"from a later time", quorate.ReadOptions{From: quorate.FromTime(time.UnixMilli(500))}, 0, 0},
			{"the last ones", quorate.ReadOptions{From: quorate.FromLast(3)}, 97, 100},
			{"more than there are", quorate.ReadOptions{From: quorate.FromLast(300)}, 0, 100},
			{"up to an offset", quorate.ReadOptions{From: quorate.FromOffset(5), To: 30}, 5, 30},
			{"a number of records", quorate.ReadOptions{From: quorate.FromOffset(5), MaxRecords: 10}, 5, 15},
			{"a number of bytes", quorate.ReadOptions{From: quorate.FromOffset(7), MaxBytes: 1}, 7, 14},
		} {
			for seed := range uint64(5) {
				cluster.locked(func() { cluster.onRead = randomReadFaults(seed) })
				if found := readAll(t, client, row.options); !slices.Equal(found, span(row.from, row.to)) {
					t.Errorf("%s, seed %d: %v", row.name, seed, found)
				}
			}
		}
	})
}

func TestTailSeesEachRecordOnceAndInOrder(t *testing.T) {
	for seed := range uint64(20) {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.fill(50, 3)
			cluster.onRead = randomReadFaults(seed)
			tailer, err := cluster.client().Tail(t.Context(), "l", quorate.TailOptions{From: quorate.FromOffset(0)})
			check(t, err)
			go func() {
				timer := time.NewTicker(10 * time.Millisecond)
				defer timer.Stop()
				for t.Context().Err() == nil {
					cluster.fill(4, 3)
					select {
					case <-timer.C:
					case <-t.Context().Done():
					}
				}
			}()
			next := uint64(0)
			for record, err := range tailer.All(t.Context()) {
				if err != nil || record.Offset != next || string(record.Value) != strconv.FormatUint(next, 10) {
					t.Fatalf("seed %d: record %d %q instead of %d: %v", seed, record.Offset, record.Value, next, err)
				}
				if next++; next == 200 {
					break
				}
				if next%40 == 0 {
					// Its node goes, and another one comes back.
					cluster.locked(func() { cluster.down = [3]bool{}; cluster.down[next/40%3] = true })
				}
			}
		})
	}
}

func TestTailFailures(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		tailer, err := client.Tail(t.Context(), "l", quorate.TailOptions{})
		check(t, err)
		// While no node answers, the log is deleted, and another one gets its name.
		cluster.locked(func() {
			cluster.down = [3]bool{true, true, true}
			cluster.state.create("l")
		})
		synctest.Wait()
		cluster.locked(func() { cluster.down = [3]bool{} })
		_, err = tailer.Next(t.Context())
		expectFailure(t, err, quorate.ErrLogRecreated, quorate.EffectNone)
		_, again := tailer.Next(t.Context())
		if again != err {
			t.Errorf("%v, then %v", err, again)
		}
		tailer, err = client.Tail(t.Context(), "l", quorate.TailOptions{ResumeTimeout: 5 * time.Second})
		check(t, err)
		cluster.locked(func() { cluster.down = [3]bool{true, true, true} })
		began := time.Now()
		_, err = tailer.Next(t.Context())
		expectFailure(t, err, quorate.ErrUnavailable, quorate.EffectNone)
		if took := time.Since(began); took < 5*time.Second || took > 7*time.Second {
			t.Errorf("it gave up after %v", took)
		}
	})
}

func TestTailLeavesOutTrimmedRecordsIfItMay(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(20, 1)
		client := cluster.client()
		trim := func(before uint64) {
			_, err := client.TrimLog(t.Context(), "l", before, quorate.ChangeOptions{})
			check(t, err)
		}
		trim(5)
		missing, next := []uint64{}, uint64(0)
		tailer, err := client.Tail(t.Context(), "l", quorate.TailOptions{
			From: quorate.FromOffset(2),
			OnTrimmed: func(first, next uint64) {
				missing = append(missing, first, next)
			},
		})
		check(t, err)
		for record, err := range tailer.All(t.Context()) {
			check(t, err)
			if next = record.Offset + 1; next == 20 {
				// Nobody answers while more records come and go.
				cluster.locked(func() { cluster.down = [3]bool{true, true, true} })
				cluster.fill(10, 1)
				synctest.Wait()
				cluster.locked(func() { cluster.down, cluster.state.logs["l"].start = [3]bool{}, 26 })
			} else if next == 30 {
				break
			}
		}
		if !slices.Equal(missing, []uint64{2, 5, 20, 26}) {
			t.Errorf("reported as missing: %v", missing)
		}
		_, err = client.Tail(t.Context(), "l", quorate.TailOptions{From: quorate.FromOffset(2)})
		expectFailure(t, err, quorate.ErrTrimmed, quorate.EffectNone)
	})
}

func TestQuietLogIsToldFromASilentNode(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		headers := 0
		tailer, err := cluster.client().Tail(t.Context(), "l", quorate.TailOptions{
			HeaderInterval: 100 * time.Millisecond, OnHeader: func(quorate.ReadHeader) { headers++ },
		})
		check(t, err)
		defer tailer.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = tailer.Next(ctx)
		expectFailure(t, err, quorate.ErrDeadline, quorate.EffectNone)
		if headers < 10 || headers > 11 {
			t.Errorf("%d headers in a second", headers)
		}
		// The end of the context has lost nothing.
		cluster.fill(1, 1)
		record, err := tailer.Next(t.Context())
		check(t, err)
		if record.Offset != 0 {
			t.Errorf("%+v", record)
		}
	})
}

func TestReaderCanContinueAfterItsContext(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(3, 1)
		reader, err := cluster.client().Read(t.Context(), "l", quorate.ReadOptions{})
		check(t, err)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		seen := 0
		for {
			if _, err = reader.Next(ended); errors.Is(err, context.Canceled) {
				_, err = reader.Next(t.Context())
			}
			if errors.Is(err, io.EOF) {
				break
			}
			check(t, err)
			seen++
		}
		if seen != 3 {
			t.Errorf("%d records", seen)
		}
	})
}

func servedBy(t *testing.T, client *quorate.Client, consistency quorate.Consistency, reads int) map[uint64]int {
	t.Helper()
	served := map[uint64]int{}
	for range reads {
		_, header, err := client.DescribeLog(t.Context(), "l", consistency)
		check(t, err)
		served[header.ServedBy]++
	}
	return served
}

func TestRoutes(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		eventual := quorate.Consistency{Level: quorate.Eventual}
		newest := quorate.Consistency{Level: quorate.Linearizable}
		expect := func(name string, found map[uint64]int, expected string) {
			t.Helper()
			if fmt.Sprint(found) != expected {
				t.Errorf("%s: %v instead of %s", name, found, expected)
			}
		}
		expect("eventual reads", servedBy(t, client, eventual, 9), "map[1:3 2:3 3:3]")
		expect("linearizable reads", servedBy(t, client, newest, 9), "map[1:9]")
		expect("the leader", servedBy(t, client.WithRoute(quorate.RouteLeader), eventual, 9), "map[1:9]")
		expect("any", servedBy(t, client.WithRoute(quorate.RouteAny), newest, 9), "map[1:3 2:3 3:3]")
	})
}

func TestNearestNodeIsFoundByMeasuringAndFollowedWhenItChanges(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.delay = [3]time.Duration{40 * time.Millisecond, 2 * time.Millisecond, 30 * time.Millisecond}
		client := cluster.client().WithRoute(quorate.RouteNearest)
		eventual := quorate.Consistency{Level: quorate.Eventual}
		servedBy(t, client, eventual, 1)
		time.Sleep(100 * time.Millisecond)
		if served := servedBy(t, client, eventual, 20); served[2] != 20 {
			t.Errorf("%v", served)
		}
		// Its round trip gets longer. Reads show that.
		cluster.locked(func() { cluster.delay[1] = 60 * time.Millisecond })
		servedBy(t, client, eventual, 10)
		if served := servedBy(t, client, eventual, 10); served[3] != 10 {
			t.Errorf("%v", served)
		}
	})
}

func TestNearestNodeIsInTheClientsOwnZone(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.delay = [3]time.Duration{2 * time.Millisecond, 30 * time.Millisecond, 40 * time.Millisecond}
		cluster.zone = [3]string{"us-1", "eu-1", "eu-1"}
		for zone, nearest := range map[string]uint64{"eu-1": 2, "us-1": 1, "nowhere": 1, "": 1} {
			options := cluster.options()
			options.Route, options.Zone = quorate.RouteNearest, zone
			client, err := quorate.New(options)
			check(t, err)
			eventual := quorate.Consistency{Level: quorate.Eventual}
			servedBy(t, client, eventual, 1)
			time.Sleep(100 * time.Millisecond)
			if served := servedBy(t, client, eventual, 10); served[nearest] != 10 {
				t.Errorf("%q: %v", zone, served)
			}
			_, header, err := client.DescribeLog(t.Context(), "l", eventual)
			check(t, err)
			if header.Zone != cluster.zone[nearest-1] {
				t.Errorf("%q: %q", zone, header.Zone)
			}
			check(t, client.Close())
		}
	})
}

func TestReplicaThatIsTooStaleIsLeftForAnother(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.age[0] = 300 * time.Millisecond
		client := cluster.client()
		recent := quorate.Consistency{Level: quorate.Bounded, MaxStaleness: 100 * time.Millisecond}
		if served := servedBy(t, client, recent, 12); served[1] != 0 {
			t.Errorf("%v", served)
		}
		recent.MaxStaleness = time.Second
		if served := servedBy(t, client, recent, 12); served[1] != 4 {
			t.Errorf("it is good enough for this: %v", served)
		}
		// A caller with a fallback wants to know at once.
		cluster.locked(func() { cluster.age = [3]time.Duration{time.Minute, time.Minute, time.Minute} })
		recent.OnUnmet = quorate.OnUnmetFail
		began := time.Now()
		_, _, err := client.DescribeLog(t.Context(), "l", recent)
		stale := expectFailure(t, err, quorate.ErrTooStale, quorate.EffectNone)
		if stale.Age == nil || *stale.Age != time.Minute || time.Since(began) > 0 {
			t.Errorf("%+v after %v", stale, time.Since(began))
		}
	})
}

func TestNodeThatIsDownGetsNoReadsUntilItAnswersAProbe(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		eventual := quorate.Consistency{Level: quorate.Eventual}
		cluster.down[1] = true
		served := servedBy(t, client, eventual, 30)
		if calls := cluster.callCounts()[1]; served[1]+served[3] != 30 || calls > 2 {
			t.Errorf("%v, and %d calls to the node that is down", served, calls)
		}
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			servedBy(t, client, eventual, 1)
		}
		if calls := cluster.callCounts()[1]; calls < 2 || calls > 10 {
			t.Errorf("%d calls in ten seconds", calls)
		}
		cluster.locked(func() { cluster.down[1] = false })
		began := time.Now()
		for servedBy(t, client, eventual, 3)[2] == 0 {
			time.Sleep(100 * time.Millisecond)
			if time.Since(began) > 16*time.Second {
				t.Fatal("no probe has found it")
			}
		}
	})
}

func TestSessionRequiresWhatItHasSeen(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		session := client.NewSession()
		appended, err := session.Append(t.Context(), "l", quorate.Text("0"))
		check(t, err)
		later := client.NewSession()
		check(t, later.Join(session.Token()))
		for _, session := range []*quorate.Session{session, later} {
			reader, err := session.Read(t.Context(), "l", quorate.ReadOptions{})
			check(t, err)
			reader.Close()
			var sent [][]byte
			cluster.locked(func() { sent = cluster.lastAtLeast })
			if len(sent) != 1 || fmt.Sprintf("%x", sent[0]) < appended.Position.String() {
				t.Errorf("the read required %x", sent)
			}
		}
		if err := later.Join("not a token"); !errors.Is(err, quorate.ErrInvalid) {
			t.Error(err)
		}
	})
}

func TestReadsAndTailsLeaveADrainedNodeUntilItIsBack(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		eventual := quorate.Consistency{Level: quorate.Eventual}
		tailer, err := client.Tail(t.Context(), "l", quorate.TailOptions{Consistency: eventual})
		check(t, err)
		defer tailer.Close()
		follow := func() uint64 {
			time.AfterFunc(5*time.Second, func() { cluster.fill(1, 1) })
			_, err := tailer.Next(t.Context())
			check(t, err)
			return tailer.Header().ServedBy
		}
		node := tailer.Header().ServedBy
		cluster.locked(func() { cluster.drained[node-1] = true })
		if follow() == node {
			t.Error("the tail stays")
		}
		if served := servedBy(t, client, eventual, 9); served[node] != 0 {
			t.Errorf("node %d is drained: %v", node, served)
		}
		// A drained node is better than none.
		cluster.locked(func() { cluster.drained = [3]bool{true, true, true} })
		follow()
		cluster.locked(func() { cluster.drained = [3]bool{} })
		time.Sleep(3 * time.Second)
		servedBy(t, client, eventual, 1)
		time.Sleep(time.Second)
		if served := servedBy(t, client, eventual, 9); served[node] != 3 {
			t.Errorf("node %d is back: %v", node, served)
		}
	})
}
