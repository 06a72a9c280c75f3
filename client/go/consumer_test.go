package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"quorate"
)

func consume(
	t testing.TB, client *quorate.Client, log string, options quorate.ConsumeOptions,
) *quorate.Consumer {
	t.Helper()
	consumer, err := client.Consume(t.Context(), log, "work", options)
	check(t, err)
	return consumer
}

// The next records, as "offsets xdeliveries".
func next(t testing.TB, consumer *quorate.Consumer) (*quorate.Delivery, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	delivery, err := consumer.Next(ctx)
	check(t, err)
	return delivery, describe(delivery)
}

func describe(delivery *quorate.Delivery) string {
	offsets := []string{}
	for _, record := range delivery.Records {
		offsets = append(offsets, strconv.FormatUint(record.Offset, 10))
	}
	return fmt.Sprintf("%s x%d", strings.Join(offsets, ","), delivery.Deliveries)
}

func expectNext(t testing.TB, consumer *quorate.Consumer, expected string) *quorate.Delivery {
	t.Helper()
	delivery, found := next(t, consumer)
	if found != expected {
		t.Fatalf("got records %s instead of %s", found, expected)
	}
	return delivery
}

// What consumers do.
func checkConsumers(t *testing.T, client *quorate.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
	defer cancel()
	createLogs(ctx, t, client, "{w}/ordered", "{w}/shared", "{w}/out", "{w}/dead")
	for _, log := range []string{"{w}/ordered", "{w}/shared"} {
		for _, batch := range [][]string{{"0", "1", "2"}, {"3", "4"}} {
			_, err := client.AppendWith(ctx, log, records(batch...), quorate.AppendOptions{})
			check(t, err)
		}
	}

	// Ordered: the next worker continues where the first one stopped, with the state that it left.
	first := consume(t, client, "{w}/ordered", quorate.ConsumeOptions{Worker: "first"})
	delivery := expectNext(t, first, "0,1,2 x1")
	done := delivery.Part(0, 2)
	check(t, done.SetState([]byte("two")))
	done.Done()
	waiting := make(chan string, 1)
	second := consume(t, client, "{w}/ordered", quorate.ConsumeOptions{Worker: "second"})
	go func() {
		_, found := next(t, second)
		waiting <- found
	}()
	expectNext(t, first, "3,4 x1")
	check(t, first.Flush(ctx))
	info, err := client.DescribeCursor(ctx, "{w}/ordered", "work", quorate.Consistency{Level: quorate.Linearizable})
	check(t, err)
	if info.Offset != 2 || string(info.State) != "two" || len(info.Claims) != 1 || info.Claims[0].Worker != "first" {
		t.Errorf("%+v", info)
	}
	check(t, first.Close(ctx))
	if found := <-waiting; found != "2 x2" || string(second.State()) != "two" {
		t.Errorf("the second worker got %s with state %q", found, second.State())
	}
	if _, err := first.Next(ctx); !errors.Is(err, quorate.ErrClosed) {
		t.Error(err)
	}
	if !errors.Is(delivery.Err(), quorate.ErrClosed) {
		t.Error(delivery.Err())
	}
	// What is given back comes again after the delay.
	delivery = expectNext(t, second, "3,4 x1")
	delivery.Part(0, 1).Done()
	began := time.Now()
	delivery.Part(1, 2).GiveBack(300 * time.Millisecond)
	expectNext(t, second, "4 x2").Done()
	if took := time.Since(began); took < 300*time.Millisecond {
		t.Errorf("it came again after %v", took)
	}
	// New records are delivered automatically.
	_, err = client.Append(ctx, "{w}/ordered", quorate.Text("5"))
	check(t, err)
	expectNext(t, second, "5 x1").Done()
	check(t, second.Close(ctx))

	// The state of an append is not replaced by an earlier one that was still to be sent.
	createLogs(ctx, t, client, "{w}/states", "{w}/results")
	_, err = client.Append(ctx, "{w}/states", records("0", "1")...)
	check(t, err)
	stateful := consume(t, client, "{w}/states", quorate.ConsumeOptions{})
	delivery = expectNext(t, stateful, "0,1 x1")
	earlier, later := delivery.Part(0, 1), delivery.Part(1, 2)
	check(t, errors.Join(earlier.SetState([]byte("earlier")), later.SetState([]byte("later"))))
	earlier.Done()
	_, err = later.Append(ctx, quorate.AppendPart{Log: "{w}/results", Records: records("1")})
	check(t, errors.Join(err, stateful.Close(ctx)))
	stateful = consume(t, client, "{w}/states", quorate.ConsumeOptions{})
	if state := string(stateful.State()); state != "later" {
		t.Errorf("the state is %q", state)
	}
	check(t, stateful.Close(ctx))

	// Shared: each gets some.
	shared := quorate.ConsumeOptions{Shared: true, MaxRecords: 2}
	one, other := consume(t, client, "{w}/shared", shared), consume(t, client, "{w}/shared", shared)
	part := quorate.AppendPart{Log: "{w}/out", Records: records("0 and 1")}
	results := 0
	for results < 2 {
		delivery, _ := next(t, one)
		results += len(delivery.Records)
		appended, err := delivery.Append(ctx, part)
		check(t, err)
		if appended[0].NextOffset == 0 {
			t.Errorf("%+v", appended)
		}
		_, err = delivery.Append(ctx, part)
		if !errors.Is(err, quorate.ErrAlreadyAcknowledged) && !errors.Is(err, quorate.ErrClaimLost) {
			t.Errorf("a repetition: %v", err)
		}
	}
	delivery, _ = next(t, other)
	if delivery.Records[0].Offset != 2 {
		t.Errorf("the other got %s", describe(delivery))
	}
	delivery.Part(0, 1).GiveBack(0)
	check(t, other.Close(ctx))
	seen := map[string]int{}
	for len(seen) < 3 {
		delivery, _ := next(t, one)
		delivery.Done()
		for _, record := range delivery.Records {
			seen[string(record.Value)] = delivery.Deliveries
		}
	}
	if seen["2"] != 2 || seen["4"] != 1 {
		t.Errorf("%v", seen)
	}
	check(t, one.Close(ctx))
	info, err = client.DescribeCursor(ctx, "{w}/shared", "work", quorate.Consistency{Level: quorate.Linearizable})
	check(t, err)
	if info.Offset != 5 || len(info.Claims) != 0 {
		t.Errorf("%+v", info)
	}
	_, err = client.Consume(ctx, "{w}/shared", "work", quorate.ConsumeOptions{})
	expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)

	// Records that were trimmed are named, once.
	_, err = client.TrimLog(ctx, "{w}/ordered", 6, quorate.ChangeOptions{})
	check(t, err)
	_, err = client.SetCursor(ctx, "{w}/ordered", "work", quorate.CursorOptions{To: quorate.AtOffset(1)})
	check(t, err)
	missed := []quorate.Missed{}
	third := consume(t, client, "{w}/ordered", quorate.ConsumeOptions{
		OnMissed:      func(gone quorate.Missed) { missed = append(missed, gone) },
		DeadLetterLog: "{w}/dead", MaxDeliveries: 2,
	})
	if !slices.Equal(missed, []quorate.Missed{{Offsets: quorate.Offsets{From: 1, To: 6}, Records: 5}}) {
		t.Errorf("%+v", missed)
	}
	// A record that nobody can handle does not hold up the others.
	_, err = client.Append(ctx, "{w}/ordered", records("bad", "good")...)
	check(t, err)
	expectNext(t, third, "6,7 x1").GiveBack(0)
	expectNext(t, third, "6 x2").GiveBack(0)
	expectNext(t, third, "7 x1").Done()
	check(t, third.Close(ctx))
	if found := valuesOf(ctx, t, client, "{w}/dead"); !slices.Equal(found, []string{"bad"}) {
		t.Errorf("%q", found)
	}
}

func TestRecordCanBeGivenBackWhileALaterOneIsBeingAcknowledged(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(2, 1)
		cluster.delay = [3]time.Duration{200 * time.Millisecond, 200 * time.Millisecond, 200 * time.Millisecond}
		consumer := consume(t, cluster.client(), "l", quorate.ConsumeOptions{})
		first := expectNext(t, consumer, "0 x1")
		expectNext(t, consumer, "1 x1").Done()
		time.Sleep(100 * time.Millisecond)
		first.GiveBack(0)
		check(t, consumer.Close(t.Context()))
	})
}

func TestMissedRecordsAreReportedOnceAndPassOnNoDeliveries(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(6, 1)
		client := cluster.client()
		trim := func(before uint64) {
			_, err := client.TrimLog(t.Context(), "l", before, quorate.ChangeOptions{})
			check(t, err)
		}
		first := consume(t, client, "l", quorate.ConsumeOptions{})
		next(t, first)
		check(t, first.Close(t.Context()))
		missed := uint64(0)
		second := consume(t, client, "l", quorate.ConsumeOptions{OnMissed: func(m quorate.Missed) { missed += m.Records }})
		trim(2)
		delivery, found := next(t, second)
		trim(4)
		delivery.GiveBack(0)
		next(t, second)
		if found != "2 x1" || missed != 4 {
			t.Errorf("got %s, and missed %d", found, missed)
		}
	})
}

func TestLostClaimEndsWhatItsWorkerDoes(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(5, 5)
		client := cluster.client()
		_, err := client.CreateLog(t.Context(), "out", quorate.CreateOptions{})
		check(t, err)
		consumer := consume(t, client, "l", quorate.ConsumeOptions{Lease: 3 * time.Second})
		late := expectNext(t, consumer, "0,1,2,3,4 x1")
		// Others take over while the worker waits for more.
		time.AfterFunc(time.Minute, func() {
			_, err := client.SetCursor(t.Context(), "l", "work", quorate.CursorOptions{To: quorate.AtOldest()})
			check(t, err)
		})
		began := time.Now()
		_, err = consumer.Next(t.Context())
		expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
		if took := time.Since(began); took < time.Minute || took > time.Minute+3*time.Second {
			t.Errorf("it was noticed after %v", took)
		}
		if !errors.Is(late.Err(), quorate.ErrClaimLost) {
			t.Error(late.Err())
		}
		// Everything comes again, and what the worker says too late has no effect.
		again := expectNext(t, consumer, "0,1,2,3,4 x1")
		late.Done()
		check(t, consumer.Flush(t.Context()))
		info, err := client.DescribeCursor(t.Context(), "l", "work", quorate.Consistency{})
		check(t, err)
		if info.Offset != 0 {
			t.Errorf("a lost claim was acknowledged: %+v", info)
		}
		_, err = late.Append(t.Context(), quorate.AppendPart{Log: "out", Records: records("late")})
		expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
		_, err = again.Append(t.Context(), quorate.AppendPart{Log: "out", Records: records("in time")})
		check(t, err)
		check(t, consumer.Close(t.Context()))
		if found := valuesOf(t.Context(), t, client, "out"); !slices.Equal(found, []string{"in time"}) {
			t.Errorf("%q", found)
		}
	})
}

// The worker has not heard yet that others have taken over.
// In the new log, numbers of claims begin again.
func TestAcknowledgementsOfADeletedLogDoNotCountForItsSuccessor(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(3, 3)
		client := cluster.client()
		old := consume(t, client, "l", quorate.ConsumeOptions{})
		late := expectNext(t, old, "0,1,2 x1")
		check(t, client.DeleteLog(t.Context(), "l", quorate.ChangeOptions{}))
		_, err := client.CreateLog(t.Context(), "l", quorate.CreateOptions{})
		check(t, err)
		cluster.fill(3, 3)
		current := consume(t, client, "l", quorate.ConsumeOptions{})
		expectNext(t, current, "0,1,2 x1")
		result := quorate.AppendPart{Log: "l", Records: records("late")}
		late.Done()
		expectFailure(t, old.Flush(t.Context()), quorate.ErrLogRecreated, quorate.EffectNone)
		_, err = late.Append(t.Context(), result)
		expectFailure(t, err, quorate.ErrLogRecreated, quorate.EffectNone)
		check(t, current.Close(t.Context()))
		_, err = old.Next(t.Context())
		expectFailure(t, err, quorate.ErrLogRecreated, quorate.EffectNone)
		expectNext(t, old, "0,1,2 x2")
	})
}

func TestAcknowledgementsTravelTogether(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(500, 1)
		client := cluster.client()
		for _, shared := range []bool{false, true} {
			cluster.locked(func() { cluster.acknowledgements = 0 })
			consumer, err := client.Consume(t.Context(), "l", fmt.Sprint(shared), quorate.ConsumeOptions{Shared: shared})
			check(t, err)
			for n := range 500 {
				expectNext(t, consumer, fmt.Sprintf("%d x1", n)).Done()
			}
			check(t, consumer.Flush(t.Context()))
			cluster.locked(func() {
				if cluster.acknowledgements > 5 {
					t.Errorf("%d acknowledgements", cluster.acknowledgements)
				}
			})
			check(t, consumer.Close(t.Context()))
			info, err := client.DescribeCursor(t.Context(), "l", fmt.Sprint(shared), quorate.Consistency{})
			check(t, err)
			if info.Offset != 500 || len(info.Claims) != 0 {
				t.Errorf("%+v", info)
			}
		}
	})
}

func TestSlowWorkerKeepsItsRecords(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(4, 4)
		client := cluster.client()
		for _, shared := range []bool{false, true} {
			options := quorate.ConsumeOptions{Shared: shared, Lease: time.Second, MaxRecords: 4}
			cursor := fmt.Sprint(shared)
			slow, err := client.Consume(t.Context(), "l", cursor, options)
			check(t, err)
			delivery, _ := next(t, slow)
			other, err := client.Consume(t.Context(), "l", cursor, options)
			check(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err = other.Next(ctx)
			expectFailure(t, err, quorate.ErrDeadline, quorate.EffectNone)
			delivery.Done()
			check(t, slow.Flush(t.Context()))
		}
		// The client closes them, and gives back the rest.
		check(t, client.Close())
		for name, cursor := range cluster.state.logs["l"].cursors {
			if cursor.position == 0 || len(cursor.claims) != 0 {
				t.Errorf("%s: %+v", name, cursor)
			}
		}
	})
}

func TestConsumerCanBeClosedAtAnyTime(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		for _, shared := range []bool{false, true} {
			consumer, err := client.Consume(t.Context(), "l", fmt.Sprint(shared), quorate.ConsumeOptions{Shared: shared})
			check(t, err)
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					_, err := consumer.Next(t.Context())
					if !errors.Is(err, quorate.ErrClosed) {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			// It goes on in the background.
			if err := consumer.Close(canceled); err != nil {
				expectFailure(t, err, quorate.ErrCanceled, quorate.EffectUnknown)
			}
			callers.Wait()
			check(t, consumer.Close(t.Context()))
			check(t, consumer.Close(t.Context()))
		}
		check(t, client.Close())
		_, err := client.Consume(t.Context(), "l", "work", quorate.ConsumeOptions{})
		expectFailure(t, err, quorate.ErrClosed, quorate.EffectNone)
	})
}

func TestManyGoroutinesShareAConsumer(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(200, 2)
		cluster.locked(func() { cluster.state.create("out") })
		client := cluster.client()
		consumer := consume(t, client, "l", quorate.ConsumeOptions{Shared: true, MaxRecords: 20})
		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() {
				for {
					delivery, err := consumer.Next(t.Context())
					if errors.Is(err, quorate.ErrClosed) {
						return
					}
					check(t, err)
					// One by one and in the wrong order.
					for at := len(delivery.Records) - 1; at >= 0; at-- {
						one := delivery.Part(at, at+1)
						_, err := one.Append(t.Context(), quorate.AppendPart{
							Log: "out", Records: []quorate.Record{one.Records[0].Record},
						})
						check(t, err)
					}
				}
			})
		}
		for done := false; !done; time.Sleep(time.Millisecond) {
			cluster.locked(func() { done = cluster.state.logs["out"].next == 200 })
		}
		check(t, consumer.Close(t.Context()))
		callers.Wait()
		expectCopy(t, cluster.state.logs["out"].values(), 200, false)
		check(t, client.Close())
		if left := len(cluster.state.logs["out"].producers); left != 0 {
			t.Errorf("the log still remembers %d producers", left)
		}
	})
}

func TestTrimmedRecordsDoNotStopASharedWorker(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(6, 1)
		client := cluster.client()
		consumer := consume(t, client, "l", quorate.ConsumeOptions{Shared: true, MaxRecords: 4})
		// After the claim, and before the read.
		_, err := client.TrimLog(t.Context(), "l", 2, quorate.ChangeOptions{})
		check(t, err)
		for n := 2; n < 6; n++ {
			expectNext(t, consumer, fmt.Sprintf("%d x1", n)).Done()
		}
		check(t, consumer.Close(t.Context()))
	})
}
