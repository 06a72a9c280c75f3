package quorate_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"quorate"
)

// The outages that a worker reports: "begin" and "end".
type outages chan string

func newOutages() outages { return make(outages, 100) }

func (o outages) report(err error) {
	if err != nil {
		o <- "begin"
	} else {
		o <- "end"
	}
}

func (o outages) expect(t *testing.T, expected ...string) {
	t.Helper()
	var found []string
	for len(o) > 0 {
		found = append(found, <-o)
	}
	if !slices.Equal(found, expected) {
		t.Errorf("the worker reported %q instead of %q", found, expected)
	}
}

// Longer than the client's timeout, and than a worker's lease.
const longOutage = 35 * time.Second

func TestWorkerWaitsOutAnOutage(t *testing.T) {
	for name, shared := range map[string]bool{"ordered": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, cluster *fakeCluster) {
				ctx := t.Context()
				cluster.state.create("out")
				cluster.state.create("dead")
				reports := newOutages()
				consumer := consume(t, cluster.client(), "l", quorate.ConsumeOptions{
					Shared: shared, MaxRecords: 4, DeadLetterLog: "dead", MaxDeliveries: 1, OnOutage: reports.report,
				})
				during := func(fail func(), call func() error) {
					t.Helper()
					cluster.locked(fail)
					time.AfterFunc(longOutage, func() {
						cluster.locked(func() { cluster.down, cluster.leader, cluster.onWrite = [3]bool{}, 0, nil })
						cluster.fill(4, 4)
					})
					check(t, call())
					// Until the calls in the background have noticed the end too.
					time.Sleep(time.Second)
					reports.expect(t, "begin", "end")
				}
				var delivery *quorate.Delivery
				during(func() { cluster.down = [3]bool{true, true, true} }, func() (err error) {
					delivery, err = consumer.Next(ctx)
					return err
				})
				// Replicas still serve reads, which must not count as the end of the outage.
				noLeader := func() { cluster.leader = -1 }
				during(noLeader, func() error {
					delivery.Part(0, 1).Done()
					return consumer.Flush(ctx)
				})
				answersAreLost := func() { cluster.onWrite = func(int) fault { return cutAfter } }
				during(answersAreLost, func() error {
					_, err := delivery.Part(1, 2).Append(ctx, quorate.AppendPart{Log: "out", Records: records("1")})
					return err
				})
				during(answersAreLost, func() error {
					_, err := delivery.Fail(ctx, 2, errors.New("bad"), 0)
					return err
				})
				cluster.locked(func() {
					found := slices.Concat(cluster.state.logs["out"].values(), cluster.state.logs["dead"].values())
					if !slices.Equal(found, []string{"1", "2"}) || consumer.DeadLetters() != 1 {
						t.Errorf("appended %q, and counted %d dead letters", found, consumer.DeadLetters())
					}
				})
			})
		})
	}
}

func TestChangeOfLeaderIsNoOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(1, 1)
		reports := newOutages()
		consumer := consume(t, cluster.client(), "l", quorate.ConsumeOptions{OnOutage: reports.report})
		expectNext(t, consumer, "0 x1").Done()
		cluster.locked(func() { cluster.leader = -1 })
		time.AfterFunc(time.Second, func() { cluster.locked(cluster.moveLeader) })
		check(t, consumer.Flush(t.Context()))
		reports.expect(t)
	})
}

func TestOpeningClosingAndContextsEndDuringAnOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(1, 1)
		client := cluster.client()
		consumer := consume(t, client, "l", quorate.ConsumeOptions{})
		delivery := expectNext(t, consumer, "0 x1")
		cluster.locked(func() { cluster.down = [3]bool{true, true, true} })
		began := time.Now()
		appended := make(chan error)
		go func() {
			_, err := delivery.Append(t.Context(), quorate.AppendPart{Log: "l", Records: records("result")})
			appended <- err
		}()

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err := consumer.Next(ctx)
		expectFailure(t, err, quorate.ErrCanceled, quorate.EffectNone)
		if _, err := client.Consume(t.Context(), "l", "other", quorate.ConsumeOptions{}); !details(t, err).Retryable {
			t.Error(err)
		}
		if err := consumer.Close(t.Context()); !details(t, err).Retryable {
			t.Error(err)
		}
		expectFailure(t, <-appended, quorate.ErrClosed, quorate.EffectUnknown)
		// The default timeout of 10 s applies to opening and to closing.
		if took := time.Since(began); took > 22*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

func checkOutage(t *testing.T, cluster *realCluster) {
	client := cluster.client()
	createLogs(t.Context(), t, client, "outage")
	// The outage is reported after two seconds, so it outlasts this timeout.
	impatient, err := quorate.New(quorate.Options{Endpoints: cluster.endpoints, Timeout: time.Second})
	check(t, err)
	defer impatient.Close()
	limit, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	reports := newOutages()
	consumer, err := impatient.Consume(limit, "outage", "work", quorate.ConsumeOptions{
		Shared: true, OnOutage: reports.report,
	})
	check(t, err)
	for at := range cluster.nodes {
		cluster.end(at, os.Kill)
	}
	received := make(chan error, 1)
	go func() {
		_, err := consumer.Next(t.Context())
		received <- err
	}()
	select {
	case <-reports:
	case err := <-received:
		t.Errorf("the worker did not wait: %v", err)
		received <- nil
	case <-limit.Done():
		t.Error("the worker reported no outage")
	}
	for at := range cluster.nodes {
		cluster.start(at)
	}
	_, err = client.Append(t.Context(), "outage", quorate.Text("0"))
	check(t, err)
	check(t, <-received)
	if len(reports) == 0 || <-reports != "end" {
		t.Error("the worker did not report the end of the outage")
	}
}
