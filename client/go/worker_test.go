package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"quorate"
)

func TestLoopOverADeliveryStopsWhenTheClaimIsLost(t *testing.T) {
	for _, shared := range []bool{false, true} {
		for _, reason := range []quorate.Kind{quorate.ErrClaimLost, quorate.ErrCursorNotFound} {
			withCluster(t, func(t *testing.T, cluster *fakeCluster) {
				cluster.fill(30, 30)
				client := cluster.client()
				consumer := consume(t, client, "l", quorate.ConsumeOptions{Shared: shared, MaxRecords: 30, Lease: time.Second})
				delivery, _ := next(t, consumer)
				var err error
				if reason == quorate.ErrClaimLost {
					_, err = client.SetCursor(t.Context(), "l", "work", quorate.CursorOptions{Shared: shared, To: quorate.AtEnd()})
				} else {
					_, err = client.DeleteCursor(t.Context(), "l", "work", quorate.ChangeOptions{})
				}
				check(t, err)
				begun := 0
				for range delivery.All() {
					begun++
					time.Sleep(time.Second)
				}
				if begun != 1 || !errors.Is(delivery.Err(), reason) {
					t.Errorf("shared %v, %v: %d records were begun, then %v", shared, reason, begun, delivery.Err())
				}
			})
		}
	}
}

// A worker ends when its cursor is deleted, and does not create it again.
func checkDeletedCursors(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	for _, shared := range []bool{false, true} {
		for _, replaced := range []bool{false, true} {
			log := fmt.Sprintf("deleted-%v-%v", shared, replaced)
			createLogs(ctx, t, client, log)
			_, err := client.Append(ctx, log, quorate.Text("0"))
			check(t, err)
			// It holds no claim when the cursor is deleted.
			consumer := consume(t, client, log, quorate.ConsumeOptions{Shared: shared})
			expectNext(t, consumer, "0 x1").GiveBack(0)
			check(t, consumer.Flush(ctx))
			_, err = client.DeleteCursor(ctx, log, "work", quorate.ChangeOptions{})
			check(t, err)
			if replaced {
				_, err = client.SetCursor(ctx, log, "work", quorate.CursorOptions{Shared: !shared})
				check(t, err)
			}
			_, err = consumer.Next(ctx)
			expectFailure(t, err, quorate.ErrCursorNotFound, quorate.EffectNone)
			existed, err := client.DeleteCursor(ctx, log, "work", quorate.ChangeOptions{})
			if check(t, err); existed != replaced {
				t.Errorf("%s: the cursor existed: %v", log, existed)
			}
			// A new cursor of the same name is not its own.
			_, err = client.SetCursor(ctx, log, "work", quorate.CursorOptions{Shared: shared})
			check(t, err)
			_, err = consumer.Next(ctx)
			expectFailure(t, err, quorate.ErrCursorNotFound, quorate.EffectNone)
			check(t, consumer.Close(ctx))
		}
	}
}

// A full queue accepts records again when the old ones are acknowledged.
func checkQueues(t *testing.T, client *quorate.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	createLogs(ctx, t, client, "queue")
	retention := quorate.Retention{MaxRecords: 2, RefuseWhenFull: true, TrimAcknowledged: true}
	retained, err := client.SetRetention(ctx, "queue", retention, quorate.ChangeOptions{})
	if check(t, err); retained.Retention != retention {
		t.Errorf("%+v", retained.Retention)
	}
	for _, change := range []quorate.Retention{{MaxAge: time.Hour}, {Unset: quorate.LimitMaxAge}} {
		retention.MaxAge = change.MaxAge
		retained, err = client.SetRetention(ctx, "queue", change, quorate.ChangeOptions{})
		if check(t, err); retained.Retention != retention {
			t.Errorf("%+v after %+v", retained.Retention, change)
		}
	}
	add := func() error {
		_, err := client.AppendWith(ctx, "queue", records("a", "b"), quorate.AppendOptions{})
		return err
	}
	check(t, add())
	consumer := consume(t, client, "queue", quorate.ConsumeOptions{})
	expectFailure(t, add(), quorate.ErrLogFull, quorate.EffectNone)
	expectNext(t, consumer, "0,1 x1").Done()
	check(t, consumer.Close(ctx))
	for err = add(); errors.Is(err, quorate.ErrLogFull); err = add() {
		time.Sleep(50 * time.Millisecond)
	}
	check(t, err)
}

func TestThreeIdleWorkersShareTwelveSlowJobs(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var workers sync.WaitGroup
		jobs := make([]int, 3)
		for worker := range jobs {
			consumer := consume(t, client, "l", quorate.ConsumeOptions{Shared: true})
			workers.Go(func() {
				for delivery, err := consumer.Next(ctx); err == nil; delivery, err = consumer.Next(ctx) {
					jobs[worker] += len(delivery.Records)
					time.Sleep(time.Duration(len(delivery.Records)) * time.Second)
					delivery.Done()
				}
			})
		}
		time.Sleep(time.Second)
		cluster.fill(12, 12)
		workers.Wait()
		if !slices.Equal(jobs, []int{4, 4, 4}) {
			t.Errorf("%v", jobs)
		}
	})
}

func TestClaimSizeFollowsTheTimeThatRecordsTake(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		var consumer *quorate.Consumer
		open := func(maxRecords int) {
			var err error
			options := quorate.ConsumeOptions{Shared: true, MaxRecords: maxRecords, Start: quorate.AtEnd()}
			consumer, err = client.Consume(t.Context(), "l", fmt.Sprint(quorate.NewProducerID()), options)
			check(t, err)
		}
		// Appends as many records as the expected claims have, and works on them.
		expect := func(perDelivery, perRecord time.Duration, sizes ...int) {
			t.Helper()
			total := 0
			for _, size := range sizes {
				total += size
			}
			cluster.fill(total, total)
			for at, size := range sizes {
				delivery, _ := next(t, consumer)
				if len(delivery.Records) != size {
					t.Fatalf("claim %d of %v has %d records", at+1, sizes, len(delivery.Records))
				}
				time.Sleep(perDelivery + time.Duration(size)*perRecord)
				delivery.Done()
			}
		}
		idle := func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := consumer.Next(ctx)
			expectFailure(t, err, quorate.ErrDeadline, quorate.EffectNone)
		}

		open(0)
		expect(0, 0, 1, 8, 64, 512, 1000, 1000)
		idle()
		expect(0, 10*time.Millisecond, 1, 8, 50, 100, 50, 50)

		// A fixed cost for each delivery leads to large claims, also after a pause, until records become slow.
		open(0)
		expect(time.Second, 0, 1, 2, 4, 8, 16)
		idle()
		expect(0, time.Second, 16, 16, 1, 1)

		open(5)
		expect(0, 0, 5, 5)
		expect(0, time.Second, 5, 5)
	})
}
