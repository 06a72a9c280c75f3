package quorate_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"quorate"
)

// Scripted nodes are held to the same as real ones.
var sameOnAllNodes = map[string]func(*testing.T, *quorate.Client){
	"refusals":          checkRefusals,
	"cursors":           checkCursors,
	"consumers":         checkConsumers,
	"dead letters":      checkDeadLetters,
	"failed records":    checkFailedRecords,
	"exhausted records": checkExhaustedRecords,
	"dead-letter logs":  checkDeadLetterLogs,
	"deleted cursors":   checkDeletedCursors,
	"queues":            checkQueues,
	"jobs":              checkJobs,
	"locks":             checkLocks,
	"producer receipts": checkProducerReceipts,
}

func TestScriptedNodes(t *testing.T) {
	for name, same := range sameOnAllNodes {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, cluster *fakeCluster) { same(t, cluster.client()) })
		})
	}
}

// One cluster for all, because it takes seconds to start one.
func TestRealNodes(t *testing.T) {
	cluster := startNodes(t)
	client := cluster.client()
	for name, same := range sameOnAllNodes {
		t.Run(name, func(t *testing.T) { same(t, client) })
	}
	t.Run("locks exclude the command line", func(t *testing.T) { checkLockCommand(t, cluster, client) })
	t.Run("results are appended once while a leader dies", func(t *testing.T) { checkCopies(t, cluster, client) })
	t.Run("a worker waits until the nodes are back", func(t *testing.T) { checkOutage(t, cluster) })
	// The last one: a node is missing after it.
	t.Run("appends wait for every copy", func(t *testing.T) { checkAcks(t, cluster, client) })
}

// What nodes refuse, and why.
func checkRefusals(t *testing.T, client *quorate.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	const log = "refusals"
	created, err := client.CreateLog(ctx, log, quorate.CreateOptions{})
	check(t, err)
	number := func(value *uint64) string {
		if value == nil {
			return "-"
		}
		return fmt.Sprint(*value)
	}
	// Kind, effect, whether to retry, and: first and next offset, writer epoch, and the producer's next sequence.
	expect := func(expected string, err error) {
		t.Helper()
		if err == nil {
			t.Errorf("not refused, expected %s", expected)
			return
		}
		failure := details(t, err)
		found := fmt.Sprintf("%v %v %v: %s %s %s %s", failure.Kind, failure.Effect, failure.Retryable,
			number(failure.StartOffset), number(failure.NextOffset), number(failure.WriterEpoch),
			number(failure.NextSequence))
		if found != expected {
			t.Errorf("%s, expected %s: %v", found, expected, err)
		}
	}
	append := func(log string, options quorate.AppendOptions, values ...string) error {
		_, err := client.AppendWith(ctx, log, records(values...), options)
		return err
	}
	read := func(log string, options quorate.ReadOptions) error {
		_, err := client.Read(ctx, log, options)
		return err
	}

	id, incarnation := quorate.NewProducerID(), created.Incarnation
	for n := range uint64(3) {
		check(t, append(log, quorate.AppendOptions{Producer: id, Sequence: n, Incarnation: incarnation}, fmt.Sprint(n)))
	}
	expect("LOG_NOT_FOUND NONE false: - - - -", append("none", quorate.AppendOptions{}, "x"))
	expect("LOG_RECREATED NONE false: - 3 - -", append(log, quorate.AppendOptions{Incarnation: incarnation + 1}, "x"))
	expect("OFFSET_MISMATCH NONE false: - 3 - -",
		append(log, quorate.AppendOptions{ExpectedOffset: new(uint64(2))}, "x"))
	expect("EPOCH_NOT_GRANTED NONE false: - 3 - -", append(log, quorate.AppendOptions{WriterEpoch: 7}, "x"))
	expect("SEQUENCE_GAP NONE false: - 3 - 3", append(log, quorate.AppendOptions{Producer: id, Sequence: 4}, "x"))
	expect("SEQUENCE_REUSED NONE false: - 3 - -", append(log, quorate.AppendOptions{Producer: id, Sequence: 1}, "x"))
	expect("PRODUCER_UNKNOWN UNKNOWN false: - 3 - -",
		append(log, quorate.AppendOptions{Producer: quorate.NewProducerID(), Sequence: 1}, "x"))

	fenced, err := client.Fence(ctx, log, quorate.FenceOptions{MinEpoch: 5})
	check(t, err)
	expect("FENCED NONE false: - 3 5 -", append(log, quorate.AppendOptions{}, "x"))
	expect("FENCED NONE false: - 3 5 -", append(log, quorate.AppendOptions{WriterEpoch: fenced.WriterEpoch - 1}, "x"))
	expect("EPOCH_NOT_GRANTED NONE false: - 3 5 -", append(log, quorate.AppendOptions{WriterEpoch: 7}, "x"))
	_, err = client.Append(ctx, log, quorate.Text("x"))
	expect("FENCED NONE false: - 3 5 -", err)
	check(t, append(log, quorate.AppendOptions{WriterEpoch: fenced.WriterEpoch}, "3"))
	// A repetition is recognised whatever the epoch.
	check(t, append(log, quorate.AppendOptions{Producer: id, Sequence: 2}, "2"))

	_, err = client.TrimLog(ctx, log, 2, quorate.ChangeOptions{})
	check(t, err)
	expect("TRIMMED NONE false: 2 4 - -", read(log, quorate.ReadOptions{From: quorate.FromOffset(1)}))
	expect("OUT_OF_RANGE NONE false: 2 4 - -", read(log, quorate.ReadOptions{From: quorate.FromOffset(5)}))
	expect("LOG_RECREATED NONE false: - - - -", read(log, quorate.ReadOptions{Incarnation: incarnation + 1}))
	expect("LOG_NOT_FOUND NONE false: - - - -", read("none", quorate.ReadOptions{}))
	_, err = client.CreateLog(ctx, log, quorate.CreateOptions{})
	expect("LOG_EXISTS NONE false: - 4 - -", err)
}
