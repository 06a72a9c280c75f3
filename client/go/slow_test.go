package quorate_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"quorate"
)

var sharedByTen = quorate.ConsumeOptions{Shared: true, MaxRecords: 10}

func result(values ...string) quorate.AppendPart {
	return quorate.AppendPart{Log: "out", Records: records(values...)}
}

func TestRecordsAfterASlowJobGoToAnIdleWorkerUntried(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(6, 4)
		client := cluster.client()
		slow := consume(t, client, "l", sharedByTen)
		delivery := expectNext(t, slow, "0,1,2,3 x1")
		begun := 0
		for at := range delivery.All() {
			if begun++; at == 1 {
				time.Sleep(900 * time.Millisecond)
				expectReady(t, client, 0)
				time.Sleep(time.Minute)
			}
			delivery.Part(at, at+1).Done()
		}
		idle := consume(t, client, "l", sharedByTen)
		expectNext(t, idle, "2,3 x1")
		expectNext(t, idle, "4,5 x1")
		cluster.fill(1, 1)
		expectNext(t, slow, "6 x1")
		if begun != 2 {
			t.Errorf("%d jobs were begun", begun)
		}
	})
}

// Expects so many records that no worker has.
func expectReady(t *testing.T, client *quorate.Client, expected uint64) {
	t.Helper()
	jobs, err := client.DescribeJobs(t.Context(), "l", "work", quorate.Consistency{})
	if err != nil || jobs.Ready != expected {
		t.Errorf("%+v, %v", jobs, err)
	}
}

func TestRecordsThatTheProgramMayBeUsingStayWithIt(t *testing.T) {
	for name, program := range map[string]func(*quorate.Delivery){
		"no loop": func(*quorate.Delivery) { time.Sleep(time.Minute) },
		"a loop that was left": func(delivery *quorate.Delivery) {
			for range delivery.All() {
				break
			}
			time.Sleep(time.Minute)
		},
		"a part that was taken ahead": func(delivery *quorate.Delivery) {
			for range delivery.All() {
				delivery.Part(0, 3)
				time.Sleep(time.Minute)
			}
		},
		"a second loop": func(delivery *quorate.Delivery) {
			for _, pause := range []time.Duration{0, time.Minute} {
				for range delivery.All() {
					time.Sleep(pause)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, cluster *fakeCluster) {
				client, delivery := afterWorkOneByOne(t, cluster)
				program(delivery)
				expectReady(t, client, 0)
			})
		})
	}
}

// Returns the records 1 to 3, from a worker that has acknowledged record 0 within its loop.
func afterWorkOneByOne(t *testing.T, cluster *fakeCluster) (*quorate.Client, *quorate.Delivery) {
	cluster.locked(func() { cluster.state.create("out") })
	cluster.fill(1, 1)
	client := cluster.client()
	consumer := consume(t, client, "l", sharedByTen)
	first := expectNext(t, consumer, "0 x1")
	for range first.All() {
		first.Part(0, 1).Done()
	}
	cluster.fill(3, 3)
	return client, expectNext(t, consumer, "1,2,3 x1")
}

func TestProgramThatAppendsForAWholeDeliveryGetsEveryRecord(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.locked(func() { cluster.state.create("out") })
		cluster.fill(3, 3)
		client := cluster.client()
		delivery := expectNext(t, consume(t, client, "l", sharedByTen), "0,1,2 x1")
		results := make([]string, len(delivery.Records))
		for at, record := range delivery.All() {
			time.Sleep(time.Minute)
			results[at] = string(record.Value)
		}
		_, err := delivery.Append(t.Context(), result(results...))
		check(t, err)
		expectCopy(t, valuesOf(t.Context(), t, client, "out"), 3, true)
	})
}

func TestResultsAreNotAppendedForRecordsThatWentBack(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client, delivery := afterWorkOneByOne(t, cluster)
		for range delivery.All() {
			time.Sleep(time.Minute)
		}
		_, err := delivery.Append(t.Context(), result("1", "2", "3"))
		expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
		time.Sleep(time.Second)
		expectNext(t, consume(t, client, "l", sharedByTen), "1,2,3 x1")
	})
}

func TestEachJobOfASharedCursorHasItsOwnTimeLimit(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(5, 5)
		const limit = 300 * time.Millisecond
		consumer := consumeJobs(t, cluster.client(), sharedByTen,
			quorate.JobOptions{Timeout: limit, RetryDelay: fixedDelay(t, 10*time.Second)})
		delivery := expectNext(t, consumer, "0,1,2,3,4 x1")
		var gaveUp time.Time
		for at, record := range delivery.All() {
			if at != 3 {
				time.Sleep(limit / 2)
				delivery.Part(at, at+1).Done()
				continue
			}
			began := time.Now()
			job, cancel := delivery.JobContext(t.Context(), record.Offset)
			<-job.Done()
			cancel()
			if gaveUp = time.Now(); gaveUp.Sub(began) != limit {
				t.Errorf("the job was stopped after %v", gaveUp.Sub(began))
			}
			time.Sleep(limit / 3)
			// Both come too late.
			delivery.Part(at, at+1).Done()
			_, err := delivery.Retry(t.Context(), record.Offset, job.Err())
			check(t, err)
		}
		expectNext(t, consumer, "3 x2")
		if took := time.Since(gaveUp); took < 10*time.Second {
			t.Errorf("it came again after %v", took)
		}
	})
}

func TestTimeLimitFreesTheRecordsAfterAHungJob(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(3, 3)
		client := cluster.client()
		consumer := consumeJobs(t, client, sharedByTen, quorate.JobOptions{Timeout: 5 * time.Second})
		for range expectNext(t, consumer, "0,1,2 x1").All() {
			time.Sleep(time.Minute)
		}
		expectNext(t, consumer, "0 x2").Done()
		expectNext(t, consumer, "1,2 x1")
	})
}

func TestTimeLimitEndsTheClaimOfAnOrderedCursor(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(3, 3)
		client := cluster.client()
		_, err := client.ConsumeWith(t.Context(), "l", "work", quorate.ConsumeOptions{}, quorate.JobOptions{Timeout: -1})
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
		consumer := consumeJobs(t, client, quorate.ConsumeOptions{}, quorate.JobOptions{Timeout: time.Second})
		late := expectNext(t, consumer, "0,1,2 x1")
		late.Part(0, 1).Done()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = consumer.Next(ctx)
		expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
		_, err = late.Part(1, 3).Append(ctx, quorate.AppendPart{Log: "l", Records: records("late")})
		expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
		expectNext(t, consumer, "1,2 x2").Done()
		check(t, consumer.Close(ctx))
	})
}

func TestTimeLimitDoesNotInterruptAnAppend(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.locked(func() { cluster.state.create("out") })
		cluster.fill(1, 1)
		client := cluster.client()
		consumer := consumeJobs(t, client, quorate.ConsumeOptions{}, quorate.JobOptions{Timeout: time.Second})
		delivery := expectNext(t, consumer, "0 x1")
		cluster.locked(func() { cluster.leader = -1 })
		time.AfterFunc(5*time.Second, func() { cluster.locked(cluster.moveLeader) })
		_, err := delivery.Append(t.Context(), result("0"))
		check(t, errors.Join(err, delivery.Err()))
		if found := valuesOf(t.Context(), t, client, "out"); !slices.Equal(found, []string{"0"}) {
			t.Errorf("%q", found)
		}
	})
}
