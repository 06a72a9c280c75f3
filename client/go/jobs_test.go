package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"quorate"
)

var errJob = errors.New("the job failed")

func fixedDelay(t testing.TB, delay time.Duration) quorate.RetryDelay {
	t.Helper()
	fixed, err := quorate.NewRetryDelay(delay, delay)
	check(t, err)
	return fixed
}

// A worker on log "l".
func consumeJobs(
	t *testing.T, client *quorate.Client, options quorate.ConsumeOptions, jobs quorate.JobOptions,
) *quorate.Consumer {
	t.Helper()
	consumer, err := client.ConsumeWith(t.Context(), "l", "work", options, jobs)
	check(t, err)
	return consumer
}

func TestRetryDelaysDoubleWithinTheirLimits(t *testing.T) {
	delay, err := quorate.NewRetryDelay(2*time.Second, 30*time.Second)
	check(t, err)
	for _, row := range []struct {
		delay   quorate.RetryDelay
		jitter  float64
		seconds []float64
	}{
		{delay, 0, []float64{2, 4, 8, 16, 20, 20}},
		{delay, 1, []float64{3, 6, 12, 24, 30, 30}},
		{quorate.RetryDelay{}, 1, []float64{1.5, 3, 6, 12, 24, 300}},
		{fixedDelay(t, time.Second), 0.7, []float64{1, 1, 1, 1, 1, 1}},
		{fixedDelay(t, 0), 0.7, []float64{0, 0, 0, 0, 0, 0}},
	} {
		for at, attempts := range []int{1, 2, 3, 4, 5, math.MaxInt} {
			if got := row.delay.After(attempts, row.jitter); got.Seconds() != row.seconds[at] {
				t.Errorf("%+v: %v after %d attempts", row, got, attempts)
			}
		}
	}
	for _, bad := range [][2]time.Duration{{2, 1}, {0, 1}, {-1, 1}, {1, quorate.MaxDelay + 1}} {
		_, err := quorate.NewRetryDelay(bad[0], bad[1])
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	}
}

func TestRetriedRecordsWaitLongerEachTime(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(2, 2)
		consumer := consume(t, cluster.client(), "l", quorate.ConsumeOptions{Shared: true, MaxRecords: 2})
		delivery := expectNext(t, consumer, "0,1 x1")
		if one, other := delivery.RetryDelay(0), delivery.RetryDelay(1); one != other || one == time.Second {
			t.Errorf("a claim has one jitter, but the delays are %v and %v", one, other)
		}
		delivery.Part(1, 2).Done()
		for attempt := range 3 {
			began := time.Now()
			_, err := delivery.Retry(t.Context(), 0, errJob)
			check(t, err)
			delivery = expectNext(t, consumer, fmt.Sprintf("0 x%d", attempt+2))
			if took := time.Since(began); took < time.Second<<attempt {
				t.Errorf("attempt %d came after %v", attempt+2, took)
			}
		}
	})
}

// Rejecting, postponing, bad delays and the counts of jobs.
func checkJobs(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	const log, dead = "{j}/jobs", "{j}/dead"
	createLogs(ctx, t, client, log, dead)
	_, err := client.Append(ctx, log, records(numbered(5)...)...)
	check(t, err)
	_, err = client.Append(ctx, log, quorate.Text("5"))
	check(t, err)
	options := quorate.ConsumeOptions{Shared: true, MaxRecords: 5, DeadLetterLog: dead, MaxDeliveries: 9}
	consumer := consume(t, client, log, options)
	delivery := expectNext(t, consumer, "0,1,2,3,4 x1")
	delivery.Part(0, 1).Done()
	letter, err := delivery.Reject(ctx, 1, errJob)
	if check(t, err); *letter != (quorate.DeadLetter{Offset: 1, Log: dead, Attempts: 1, Error: errJob.Error()}) {
		t.Errorf("%+v", letter)
	}
	const tooLong = 25 * time.Hour
	_, err = delivery.Fail(ctx, 2, errJob, tooLong)
	expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	expectFailure(t, delivery.Part(2, 3).Postpone(tooLong), quorate.ErrInvalid, quorate.EffectNone)
	delivery.Part(3, 4).GiveBack(tooLong)
	check(t, consumer.Flush(ctx))
	jobs, err := client.DescribeJobs(ctx, log, "work", quorate.Consistency{Level: quorate.Linearizable})
	if check(t, err); jobs != (quorate.CursorJobs{Ready: 1, Running: 2, Delayed: 1, Dead: 1}) {
		t.Errorf("%+v", jobs)
	}
	// Only the postponed record keeps its attempt, although both have the same delay.
	delivery.Part(2, 3).GiveBack(0)
	check(t, delivery.Part(4, 5).Postpone(0))
	expectNext(t, consumer, "2 x2").Done()
	expectNext(t, consumer, "4 x1").Done()
	check(t, consumer.Close(ctx))

	ordered, err := client.Consume(ctx, log, "ordered", quorate.ConsumeOptions{})
	check(t, err)
	delivery = expectNext(t, ordered, "0,1,2,3,4 x1")
	_, err = delivery.Reject(ctx, 0, errJob)
	expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	delivery.Part(0, 4).Done()
	check(t, delivery.Part(4, 5).Postpone(0))
	expectNext(t, ordered, "4 x1").Done()
	check(t, ordered.Close(ctx))
}

func TestFullCursorIsReportedOnceUntilItHasNewRecords(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		reports := 0
		consumer := consumeJobs(t, cluster.client(), quorate.ConsumeOptions{Shared: true},
			quorate.JobOptions{OnFull: func() { reports++ }})
		var seen []int
		for range 2 {
			cluster.fill(1, 1)
			cluster.locked(func() { cluster.state.isFull = true })
			ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
			_, err := consumer.Next(ctx)
			cancel()
			expectFailure(t, err, quorate.ErrDeadline, quorate.EffectNone)
			seen = append(seen, reports)
			cluster.locked(func() { cluster.state.isFull = false })
			delivery, _ := next(t, consumer)
			delivery.Done()
		}
		if !slices.Equal(seen, []int{1, 2}) {
			t.Errorf("%v", seen)
		}
	})
}
