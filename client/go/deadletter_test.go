package quorate_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate"
)

// Only a record that keeps failing becomes a dead letter.
func checkDeadLetters(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	for _, shared := range []bool{false, true} {
		log := fmt.Sprint("{d}/", shared)
		options := quorate.ConsumeOptions{Shared: shared, DeadLetterLog: log + "-dead", MaxDeliveries: 2}
		createLogs(ctx, t, client, log, options.DeadLetterLog)
		_, err := client.Append(ctx, log, records("good", "bad", "last")...)
		check(t, err)
		for range 3 {
			check(t, consume(t, client, log, options).Close(ctx))
		}
		// A worker panics at the bad record, before it has acknowledged the delivery. Close is deferred.
		for finished := false; !finished; {
			consumer := consume(t, client, log, options)
			for !finished {
				delivery, _ := next(t, consumer)
				if slices.ContainsFunc(delivery.Records, func(r quorate.ReadRecord) bool { return r.Offset == 1 }) {
					break
				}
				delivery.Done()
				finished = delivery.Records[0].Offset == 2
			}
			check(t, consumer.Close(ctx))
		}
		if found := valuesOf(ctx, t, client, options.DeadLetterLog); !slices.Equal(found, []string{"bad"}) {
			t.Errorf("%s: %q", log, found)
		}
	}
}

func TestDeadLetterThatCannotBeMovedIsNotSkipped(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(2, 2)
		client := cluster.client()
		cluster.locked(func() { cluster.state.create("dead") })
		consumer := consume(t, client, "l", quorate.ConsumeOptions{DeadLetterLog: "dead", MaxDeliveries: 1})
		check(t, client.DeleteLog(t.Context(), "dead", quorate.ChangeOptions{}))
		expectNext(t, consumer, "0,1 x1").GiveBack(0)
		for range 2 {
			_, err := consumer.Next(t.Context())
			expectFailure(t, err, quorate.ErrLogNotFound, quorate.EffectNone)
		}
		_, err := client.CreateLog(t.Context(), "dead", quorate.CreateOptions{})
		check(t, err)
		expectNext(t, consumer, "1 x1").Done()
		if found := valuesOf(t.Context(), t, client, "dead"); !slices.Equal(found, []string{"0"}) {
			t.Errorf("%q", found)
		}
	})
}

func recordsOf(t *testing.T, client *quorate.Client, log string) []quorate.Record {
	t.Helper()
	reader, err := client.Read(t.Context(), log, quorate.ReadOptions{
		Consistency: quorate.Consistency{Level: quorate.Linearizable},
	})
	check(t, err)
	var all []quorate.Record
	for record, err := range reader.All(t.Context()) {
		check(t, err)
		all = append(all, record.Record)
	}
	return all
}

func headersOf(record quorate.Record) string {
	var all []string
	for _, header := range record.Headers {
		all = append(all, header.Name+"="+string(header.Value))
	}
	return strings.Join(all, " ")
}

// Fail gives a record back, and moves it after its last attempt.
func checkFailedRecords(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	for _, shared := range []bool{false, true} {
		log := fmt.Sprint("{f}/", shared)
		dead := log + "-dead"
		createLogs(ctx, t, client, log, dead)
		bad := quorate.Record{Key: []byte("k"), Deleted: true, Headers: quorate.TextHeaders(map[string]string{
			"trace": "7", "dead-letter-offset": "99",
		})}
		_, err := client.Append(ctx, log, quorate.Text("good"), bad)
		check(t, err)
		var reported []quorate.DeadLetter
		consumer := consume(t, client, log, quorate.ConsumeOptions{
			Shared: shared, MaxRecords: 2, DeadLetterLog: dead, MaxDeliveries: 2,
			OnDeadLetter: func(letter quorate.DeadLetter) { reported = append(reported, letter) },
		})
		delivery := expectNext(t, consumer, "0,1 x1")
		delivery.Part(0, 1).Done()
		for _, offset := range []uint64{0, 2} {
			_, err := delivery.Fail(ctx, offset, errors.New("done, or not delivered"), 0)
			expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
		}
		if moved, err := delivery.Fail(ctx, 1, errors.New("first"), 0); moved != nil || err != nil {
			t.Fatalf("after the first attempt: %+v, %v", moved, err)
		}
		moved, err := expectNext(t, consumer, "1 x2").Fail(ctx, 1, errors.New("second"), 0)
		check(t, err)
		expected := quorate.DeadLetter{Offset: 1, Log: dead, Attempts: 2, Error: "second"}
		if moved == nil || *moved != expected || !slices.Equal(reported, []quorate.DeadLetter{expected}) {
			t.Errorf("returned %+v, reported %+v", moved, reported)
		}
		check(t, consumer.Close(ctx))

		letters := recordsOf(t, client, dead)
		headers := "trace=7 dead-letter-log=" + log + " dead-letter-offset=1 dead-letter-cursor=work " +
			"dead-letter-attempts=2 dead-letter-error=second"
		if len(letters) != 1 || string(letters[0].Key) != "k" || !letters[0].Deleted || headersOf(letters[0]) != headers {
			t.Errorf("%+v", letters)
		}
		info, err := client.DescribeCursor(ctx, log, "work", quorate.Consistency{Level: quorate.Linearizable})
		check(t, err)
		if info.Offset != 2 || info.DeadLetters != 1 || info.DeadLetterLog != dead || consumer.DeadLetters() != 1 {
			t.Errorf("the worker counts %d, the cursor is %+v", consumer.DeadLetters(), info)
		}
	}
}

// Every record of a shared claim that has used up its attempts is moved, not only the first.
func checkExhaustedRecords(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	createLogs(ctx, t, client, "{e}/jobs", "{e}/dead")
	_, err := client.Append(ctx, "{e}/jobs", records("0", "1", "2", "3")...)
	check(t, err)
	var reported []quorate.DeadLetter
	consumer := consume(t, client, "{e}/jobs", quorate.ConsumeOptions{
		Shared: true, MaxRecords: 3, DeadLetterLog: "{e}/dead", MaxDeliveries: 1,
		OnDeadLetter: func(letter quorate.DeadLetter) { reported = append(reported, letter) },
	})
	expectNext(t, consumer, "0,1,2 x1").GiveBack(0)
	expectNext(t, consumer, "3 x1").Done()
	check(t, consumer.Close(ctx))
	last := quorate.DeadLetter{Offset: 2, Log: "{e}/dead", Attempts: 1, Error: "it was not acknowledged"}
	if found := valuesOf(ctx, t, client, "{e}/dead"); !slices.Equal(found, numbered(3)) || reported[2] != last {
		t.Errorf("moved %q, reported %+v", found, reported)
	}
}

// A dead-letter log that can't work is refused before the cursor is created.
func checkDeadLetterLogs(t *testing.T, client *quorate.Client) {
	ctx := t.Context()
	const log = "{u}/jobs"
	createLogs(ctx, t, client, log, "{u}/fenced", "{u}/usable")
	_, err := client.Fence(ctx, "{u}/fenced", quorate.FenceOptions{})
	check(t, err)
	for name, retention := range map[string]quorate.Retention{
		"{u}/full": {MaxRecords: 1, RefuseWhenFull: true},
		"{u}/idle": {DeleteIdle: time.Hour},
	} {
		_, err := client.CreateLog(ctx, name, quorate.CreateOptions{Retention: retention})
		check(t, err)
		_, err = client.Append(ctx, name, quorate.Text("old"))
		check(t, err)
	}
	for _, refused := range []struct {
		target   string
		attempts int
		kind     quorate.Kind
	}{
		{"{u}/usable", 0, quorate.ErrInvalid},
		{log, 1, quorate.ErrInvalid},
		{"{u}/missing", 1, quorate.ErrLogNotFound},
		{"{u}/fenced", 1, quorate.ErrFenced},
		{"{u}/full", 1, quorate.ErrLogFull},
		{"{u}/idle", 1, quorate.ErrInvalid},
	} {
		options := quorate.ConsumeOptions{DeadLetterLog: refused.target, MaxDeliveries: refused.attempts}
		_, err := client.Consume(ctx, log, "work", options)
		message := expectFailure(t, err, refused.kind, quorate.EffectNone).Message
		if !strings.HasPrefix(message, `the dead-letter log "`+refused.target+`" can't be used: `) {
			t.Error(message)
		}
	}
	_, err = client.DescribeCursor(ctx, log, "work", quorate.Consistency{Level: quorate.Linearizable})
	expectFailure(t, err, quorate.ErrCursorNotFound, quorate.EffectNone)

	check(t, consume(t, client, log, quorate.ConsumeOptions{DeadLetterLog: "{u}/usable", MaxDeliveries: 1}).Close(ctx))
	if found := valuesOf(ctx, t, client, "{u}/usable"); len(found) != 0 {
		t.Errorf("the check has appended %q", found)
	}
}

func TestDeadLetterLogNeedNotBeReadable(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.state.create("dead")
		cluster.appendOnly = true
		options := quorate.ConsumeOptions{DeadLetterLog: "dead", MaxDeliveries: 1}
		_, err := cluster.client().Consume(t.Context(), "l", "work", options)
		check(t, err)
	})
}

func TestDeadLetterGetsTheHeadersThatFit(t *testing.T) {
	const origin = "dead-letter-log=l dead-letter-offset=0 dead-letter-cursor=work dead-letter-attempts=1"
	headers := func(count int) []quorate.Header { return slices.Repeat([]quorate.Header{{Name: "h"}}, count) }
	for name, test := range map[string]struct {
		record         quorate.Record
		cause, headers string
	}{
		"long error": {
			quorate.Text("a"), strings.Repeat("€", 400), origin + " dead-letter-error=" + strings.Repeat("€", 341),
		},
		"binary error":  {quorate.Text("a"), "a\xffb", origin + " dead-letter-error=a\uFFFDb"},
		"large value":   {quorate.Record{Value: make([]byte, quorate.MaxRecordBytes-90)}, "failed", origin},
		"largest value": {quorate.Record{Value: make([]byte, quorate.MaxRecordBytes)}, "failed", ""},
		"many headers": {
			quorate.Record{Headers: headers(100)}, "failed", strings.Repeat("h= ", 100) + origin + " dead-letter-error=failed",
		},
	} {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.state.create("dead")
			client := cluster.client()
			_, err := client.Append(t.Context(), "l", test.record)
			check(t, err)
			consumer := consume(t, client, "l", quorate.ConsumeOptions{DeadLetterLog: "dead", MaxDeliveries: 1})
			_, err = expectNext(t, consumer, "0 x1").Fail(t.Context(), 0, errors.New(test.cause), 0)
			check(t, err)
			letter := recordsOf(t, client, "dead")[0]
			if headersOf(letter) != test.headers || !reflect.DeepEqual(letter.Value, test.record.Value) {
				t.Errorf("%s: %d bytes with %s", name, len(letter.Value), headersOf(letter))
			}
		})
	}
}

func TestResultsCanBeAppendedAfterARecordHasFailed(t *testing.T) {
	for _, shared := range []bool{false, true} {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.fill(3, 3)
			cluster.state.create("dead")
			cluster.state.create("out")
			client := cluster.client()
			consumer := consume(t, client, "l", quorate.ConsumeOptions{
				Shared: shared, MaxRecords: 3, DeadLetterLog: "dead", MaxDeliveries: 1,
			})
			delivery := expectNext(t, consumer, "0,1,2 x1")
			_, err := delivery.Fail(t.Context(), 1, errors.New("bad"), 0)
			check(t, err)
			_, err = delivery.Append(t.Context(), quorate.AppendPart{Log: "out", Records: records("0", "2")})
			check(t, err)
			info, err := client.DescribeCursor(t.Context(), "l", "work", quorate.Consistency{})
			check(t, err)
			if info.Offset != 3 || info.DeadLetters != 1 {
				t.Errorf("%+v", info)
			}
		})
	}
}

func TestOrderedCursorCountsAttemptsForTheFirstRecordOnly(t *testing.T) {
	for shared, expected := range map[bool][]int{false: {2, 1, 0}, true: {2, 2, 0}} {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.fill(2, 2)
			consumer := consume(t, cluster.client(), "l", quorate.ConsumeOptions{Shared: shared, MaxRecords: 2})
			expectNext(t, consumer, "0,1 x1").GiveBack(0)
			delivery := expectNext(t, consumer, "0,1 x2")
			found := []int{delivery.Attempts(0), delivery.Attempts(1), delivery.Attempts(2)}
			if !slices.Equal(found, expected) {
				t.Errorf("shared %v: %v", shared, found)
			}
			// Without a dead-letter log, a failed record is always given back.
			if moved, err := delivery.Fail(t.Context(), 0, nil, time.Minute); moved != nil || err != nil {
				t.Errorf("%+v, %v", moved, err)
			}
			delivery.Done()
			began := time.Now()
			again, err := consumer.Next(t.Context())
			check(t, err)
			if took := time.Since(began); again.Attempts(0) != 3 || took < time.Minute {
				t.Errorf("%s after %v", describe(again), took)
			}
		})
	}
}
