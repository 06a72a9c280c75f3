package quorate_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate"
)

func TestResultsAreAppendedAfterTheLogForgotTheProducer(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(2, 1)
		consumer := consume(t, cluster.client(), "l", quorate.ConsumeOptions{})
		for range 2 {
			delivery, _ := next(t, consumer)
			_, err := delivery.Append(t.Context(), quorate.AppendPart{Log: "l", Records: records("result")})
			check(t, err)
			cluster.forgetProducers()
		}
	})
}

func TestResultsOfALostClaimAreNotAppended(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(3, 3)
		client := cluster.client()
		consumer := consume(t, client, "l", quorate.ConsumeOptions{})
		delivery := expectNext(t, consumer, "0,1,2 x1")
		_, err := client.SetCursor(t.Context(), "l", "work", quorate.CursorOptions{To: quorate.AtOldest()})
		check(t, err)
		_, err = delivery.Append(t.Context(), quorate.AppendPart{Log: "l", Records: records("result")})
		expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
		expectValues(t, cluster, "0", "1", "2")
		// The caller knows it already.
		expectNext(t, consumer, "0,1,2 x1").Done()
		_, err = client.SetCursor(t.Context(), "l", "work", quorate.CursorOptions{To: quorate.AtOldest()})
		check(t, err)
		expectFailure(t, consumer.Close(t.Context()), quorate.ErrClaimLost, quorate.EffectNone)
	})
}

// Copies a log with many workers, some of which lose their claims.
func copyLog(ctx context.Context, t *testing.T, client *quorate.Client, from, to string, shared bool, total int) {
	var workers sync.WaitGroup
	ctx, finished := context.WithCancel(ctx)
	defer finished()
	for worker := range 4 {
		workers.Go(func() {
			for round := 0; ctx.Err() == nil; round++ {
				consumer, err := client.Consume(ctx, from, strings.ReplaceAll(to, "/", "-"), quorate.ConsumeOptions{
					Shared: shared, Worker: fmt.Sprint(worker), MaxRecords: 20, Lease: 2 * time.Second,
				})
				if err != nil {
					continue
				}
				for range 10 + worker {
					delivery, err := consumer.Next(ctx)
					if err != nil {
						continue
					}
					part := quorate.AppendPart{Log: to}
					for _, record := range delivery.Records {
						part.Records = append(part.Records, record.Record)
					}
					// Whatever the error is, the records come again if they are not copied.
					if _, err = delivery.Append(ctx, part); err != nil {
						delivery.GiveBack(0)
					}
				}
				_ = consumer.Close(context.Background())
			}
		})
	}
	for ctx.Err() == nil {
		info, _, err := client.DescribeLog(ctx, to, quorate.Consistency{Level: quorate.Linearizable})
		if err == nil && info.NextOffset >= uint64(total) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	finished()
	workers.Wait()
}

func expectCopy(t *testing.T, found []string, total int, ordered bool) {
	t.Helper()
	expected := numbered(total)
	if !ordered {
		slices.Sort(found)
		slices.Sort(expected)
	}
	if !slices.Equal(found, expected) {
		t.Errorf("%d records instead of %d, %d of them different", len(found), total,
			len(slices.Compact(slices.Sorted(slices.Values(found)))))
	}
}

func TestResultsAreAppendedOnceUnderRandomFaults(t *testing.T) {
	for seed := range uint64(6) {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.fill(200, 3)
			cluster.locked(func() { cluster.state.create("out") })
			random := randomFaults(seed)
			cluster.onWrite = func(write int) fault {
				switch happened := random(write); happened {
				case late, endsAfter, endsBefore, stopping:
					// These are for streams.
					return cutAfter
				default:
					return happened
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			client := cluster.client()
			copyLog(ctx, t, client, "l", "out", seed%2 == 0, 200)
			expectCopy(t, cluster.state.logs["out"].values(), 200, seed%2 == 1)
		})
	}
}

func checkCopies(t *testing.T, cluster *realCluster, client *quorate.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	defer cancel()
	createLogs(ctx, t, client, "{l}", "{l}-marker", "{l}/shared", "{l}/ordered")
	const total = 500
	for n := 0; n < total; n += 10 {
		_, err := client.Append(ctx, "{l}", records(numbered(total)[n:n+10]...)...)
		check(t, err)
	}
	var copies sync.WaitGroup
	for _, shared := range []bool{true, false} {
		copies.Go(func() {
			to := map[bool]string{true: "{l}/shared", false: "{l}/ordered"}[shared]
			copyLog(ctx, t, client, "{l}", to, shared, total)
		})
	}
	cluster.replaceLeader(ctx, client, "{l}", os.Kill)
	copies.Wait()
	expectCopy(t, valuesOf(ctx, t, client, "{l}/shared"), total, false)
	expectCopy(t, valuesOf(ctx, t, client, "{l}/ordered"), total, true)
}
