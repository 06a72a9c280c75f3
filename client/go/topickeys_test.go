package quorate_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate"
)

// With four partitions, the new keys ada, bob, dan and abc go to the partitions 1, 2, 1 and 3.
func createCompactedTopic(t topicTest) {
	t.command("topic", "create", t.topic, "--partitions", "4", "--table")
}

func TestKeysOfTopicsOnRealNodes(t *testing.T) {
	captureWarnings(t)
	runTopicTests(t, map[string]func(topicTest){
		"a-key-is-found-and-changed-wherever-it-is":   checkKeysAnywhere,
		"the-newest-of-several-rows-wins":             checkSeveralRows,
		"an-offset-of-another-partition-is-refused":   checkAmbiguousOffset,
		"what-needs-one-log-is-refused":               checkWritesOfOneLog,
		"a-lost-partition-never-proves-a-key-absent":  checkKeysOfLostPartition,
		"a-deletion-hides-an-older-row":               checkHiddenRow,
		"a-version-matches-only-its-row":              checkRowVersions,
		"compacted-records-reach-readers-and-workers": checkCompactedRecords,
		"growth-keeps-the-topics-settings":            checkGrownSettings,
		"calls-for-partition-0-are-refused-or-warn":   checkCallsForOneLog,
	}, createCompactedTopic)
}

// Everything that was logged since captureWarnings.
var warnings lockedBuffer

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func captureWarnings(t *testing.T) {
	usual := slog.Default()
	warnings.text.Reset()
	slog.SetDefault(slog.New(slog.NewTextHandler(&warnings, nil)))
	t.Cleanup(func() { slog.SetDefault(usual) })
}

func (t topicTest) expectWarnings(log string, count int) {
	t.Helper()
	warnings.mu.Lock()
	defer warnings.mu.Unlock()
	if strings.Count(warnings.text.String(), " log="+log+" ") != count {
		t.Fatalf("expected %d warnings about %s:\n%s", count, log, &warnings.text)
	}
}

func (t topicTest) expect(found any, expected string) {
	t.Helper()
	if text := fmt.Sprint(found); text != expected {
		t.Fatalf("got %s instead of %s", text, expected)
	}
}

// Puts a row, and waits until later rows get a later timestamp.
func (t topicTest) put(table *quorate.Table, key, value string, conditions ...quorate.KeyCondition) quorate.Appended {
	t.Helper()
	appended, err := table.Put(t.ctx, key, []byte(value), conditions...)
	check(t, err)
	t.until("the clock has advanced", func() bool { return time.Since(appended.Time) > time.Millisecond })
	return appended
}

func (t topicTest) get(table *quorate.Table, keys ...string) []string {
	t.Helper()
	found, err := table.GetMany(t.ctx, keys, quorate.Consistency{})
	check(t, err)
	var values []string
	for _, row := range found.Rows {
		values = append(values, string(row.Value))
	}
	return values
}

// The rows as PARTITION:KEY=VALUE.
func (t topicTest) scan(options quorate.ScanOptions) []string {
	t.Helper()
	var rows []string
	for row, err := range t.client.ScanTopic(t.ctx, t.topic, options) {
		check(t, err)
		rows = append(rows, fmt.Sprintf("%d:%s=%s", row.Partition, row.Key, row.Value))
	}
	return rows
}

func checkKeysAnywhere(t topicTest) {
	users := t.client.NewSession().Table(t.topic)
	t.put(users.Partition(0), "ada", "misplaced")
	appended := t.put(users, "abc", "new", quorate.IfAbsent("abc"))
	t.expect(t.get(users, "abc", "nobody", "ada"), "[new misplaced]")
	t.expect(t.get(users.Partition(0), "abc"), "[]")
	found, err := users.Get(t.ctx, "abc", quorate.Consistency{Bookmark: appended.Bookmark()})
	check(t, err)
	t.expect(found.Header.Bookmark(), appended.Bookmark().String())

	_, err = users.Put(t.ctx, "ada", nil, quorate.IfAbsent("ada"))
	expectFailure(t.T, err, quorate.ErrKeyMismatch, quorate.EffectNone)
	t.put(users, "ada", "in place", quorate.IfOffset("ada", 0))
	t.expect(t.scan(quorate.ScanOptions{}), "[3:abc=new 0:ada=in place]")
	t.expect(strings.TrimSpace(t.command("get", t.topic, "ada")), "in place")

	deleted, err := users.DeletePrefix(t.ctx, "a", quorate.DeletePrefixOptions{})
	check(t, err)
	t.expect(deleted.Rows, "2")
	t.expect(t.get(users, "abc", "ada"), "[]")
	t.expectWarnings(t.topic, 0)
}

func checkAmbiguousOffset(t topicTest) {
	users := t.client.Table(t.topic)
	t.put(users.Partition(0), "abc", "read")
	_, err := users.Delete(t.ctx, "abc")
	check(t, err)
	t.put(users.Partition(3), "abc", "other")
	_, err = users.Put(t.ctx, "abc", []byte("stale"), quorate.IfOffset("abc", 0))
	expectFailure(t.T, err, quorate.ErrInvalid, quorate.EffectNone)
	_, err = t.client.AsLogs().TrimLog(t.ctx, t.topic, 2, quorate.ChangeOptions{})
	check(t, err)
	_, err = users.Put(t.ctx, "abc", []byte("stale"), quorate.IfOffset("abc", 0))
	expectFailure(t.T, err, quorate.ErrInvalid, quorate.EffectNone)
	t.put(users.Partition(3), "abc", "named", quorate.IfOffset("abc", 0))
	// Partition 0 has only the key's deletion at this offset.
	t.put(users, "abc", "last", quorate.IfOffset("abc", 1))
}

func checkSeveralRows(t topicTest) {
	users := t.client.Table(t.topic)
	t.put(users.Partition(0), "bob", "oldest")
	t.put(users.Partition(3), "bob", "older")
	t.put(users.Partition(2), "bob", "newest")
	t.put(users, "abc", "1")
	t.put(users, "dan", "2")
	t.expect(t.get(users, "bob"), "[newest]")
	t.expect(t.scan(quorate.ScanOptions{}), "[3:abc=1 2:bob=newest 1:dan=2]")
	t.expect(t.scan(quorate.ScanOptions{Reverse: true, MaxRows: 2}), "[1:dan=2 2:bob=newest]")

	_, err := users.Put(t.ctx, "bob", nil, quorate.IfPresent("bob"))
	expectFailure(t.T, err, quorate.ErrInvalid, quorate.EffectNone)
	t.put(users, "bob", "everywhere")
	t.expect(t.get(users.Partition(0), "bob"), "[everywhere]")
	_, err = users.Delete(t.ctx, "bob")
	check(t, err)
	t.expect(t.get(users, "bob"), "[]")
}

func checkWritesOfOneLog(t topicTest) {
	users := t.client.Table(t.topic)
	apart := []quorate.Record{quorate.Put("abc", nil), quorate.Put("bob", nil)}
	_, err := users.Write(t.ctx, apart, quorate.AppendOptions{})
	expectFailure(t.T, err, quorate.ErrInvalid, quorate.EffectNone)
	_, err = users.Write(t.ctx, apart[:1], quorate.AppendOptions{ExpectedOffset: new(uint64(0))})
	expectFailure(t.T, err, quorate.ErrInvalid, quorate.EffectNone)
	t.expect(t.scan(quorate.ScanOptions{}), "[]")

	together := []quorate.Record{quorate.Put("ada", nil), quorate.Put("dan", nil)}
	_, err = t.client.WriteTables(t.ctx, quorate.AppendPart{Log: t.topic, Records: together})
	check(t, err)
	_, err = users.Partition(0).Write(t.ctx, apart, quorate.AppendOptions{ExpectedOffset: new(uint64(0))})
	check(t, err)
	t.expect(t.scan(quorate.ScanOptions{}), "[0:abc= 1:ada= 0:bob= 1:dan=]")
}

func checkKeysOfLostPartition(t topicTest) {
	users := t.client.Table(t.topic)
	t.put(users, "abc", "kept")
	check(t, t.client.DeleteLog(t.ctx, t.topic+"/1", quorate.ChangeOptions{}))
	t.expect(t.get(users, "abc"), "[kept]")
	t.expectWarnings(t.topic+"/1", 1)
	_, err := users.Get(t.ctx, "nobody", quorate.Consistency{})
	expectFailure(t.T, err, quorate.ErrUnavailable, quorate.EffectNone)
	_, err = users.Delete(t.ctx, "abc")
	expectFailure(t.T, err, quorate.ErrUnavailable, quorate.EffectNone)
	_, err = users.PutWithTTL(t.ctx, "abc", nil, time.Hour)
	expectFailure(t.T, err, quorate.ErrUnavailable, quorate.EffectNone)
	_, err = users.Put(t.ctx, "dan", nil)
	expectFailure(t.T, err, quorate.ErrLogNotFound, quorate.EffectNone)
	t.put(users, "abc", "changed")
	t.expect(t.get(users, "abc"), "[changed]")
}

func checkHiddenRow(t topicTest) {
	table := t.client.Table(t.topic)
	old, err := table.Partition(0).Put(t.ctx, "ada", []byte("old"))
	check(t, err)
	t.until("the clock has advanced", func() bool { return time.Since(old.Time) > 2*time.Millisecond })
	check(t, second(table.Partition(1).Delete(t.ctx, "ada")))
	found, err := table.Get(t.ctx, "ada", quorate.Consistency{})
	check(t, err)
	t.expect(found.Row == nil, "true")
	for row, err := range t.client.ScanTopic(t.ctx, t.topic, quorate.ScanOptions{}) {
		t.Error(row, err)
	}
	check(t, second(table.Put(t.ctx, "ada", []byte("new"), quorate.IfAbsent("ada"))))
	found, err = table.Get(t.ctx, "ada", quorate.Consistency{})
	check(t, err)
	t.expect(string(found.Row.Value), "new")
}

func checkRowVersions(t topicTest) {
	table := t.client.Table(t.topic)
	put := func(version string) error { return second(table.PutIfVersion(t.ctx, "ada", nil, version)) }
	check(t, put(""))
	t.refused(put(""), quorate.ErrKeyMismatch)
	found, err := table.Get(t.ctx, "ada", quorate.Consistency{})
	check(t, err)
	t.refused(put(fmt.Sprintf("%d-%d", found.Header.Incarnation, found.Row.Offset)), quorate.ErrKeyMismatch)
	t.refused(put("41"), quorate.ErrInvalid)
	check(t, put(found.Version))
	t.refused(put(found.Version), quorate.ErrKeyMismatch)

	check(t, t.client.DeleteTopic(t.ctx, t.topic))
	createCompactedTopic(t)
	check(t, put(""))
	t.refused(put(found.Version), quorate.ErrLogRecreated)
}

// Leaves partition 0 with compacted records at the offsets 1 and 3, and one more in its log.
func (t topicTest) compact() {
	for _, key := range []string{"cy", "eve", "cy", "cy", "fay"} {
		t.put(t.client.Table(t.topic).Partition(0), key, "new")
	}
	_, err := t.client.AsLogs().TrimLog(t.ctx, t.topic, 4, quorate.ChangeOptions{})
	check(t, err)
}

func checkCompactedRecords(t topicTest) {
	t.compact()
	const all = "[0@1=new 0@3=new 0@4=new]"
	t.expect(t.read(quorate.Start{}), all)
	t.expect(t.read(quorate.FromTime(time.UnixMilli(1))), all)
	t.expect(t.take(t.tail(quorate.FromOldest()), 3), all)

	// This read ends in a gap.
	reader, err := t.client.AsLogs().Read(t.ctx, t.topic, quorate.ReadOptions{To: 3})
	check(t, err)
	for record, err := range reader.All(t.ctx) {
		check(t, err)
		t.expect(record.Offset, "1")
	}

	_, err = t.client.CreateLog(t.ctx, "dead", quorate.CreateOptions{})
	check(t, err)
	worker := t.worker(quorate.ConsumeOptions{
		DeadLetterLog: "dead", MaxDeliveries: 2, OnMissed: func(missed quorate.Missed) { t.Error(missed) },
	})
	for _, expected := range []string{"1 x1", "1 x2", "3 x1", "3 x2", "4 x1", "4 x2"} {
		delivery, err := worker.Next(t.ctx)
		check(t, err)
		t.expect(describe(delivery), expected)
		_, err = delivery.Fail(t.ctx, delivery.Records[0].Offset, nil, 0)
		check(t, err)
	}
	t.expect(t.lag(), "[billing=[0 0 0 0]]")
	_, err = t.client.RewindTopic(t.ctx, t.topic, "billing", quorate.FromOldest())
	check(t, err)
	check(t, worker.Close(t.ctx))
	t.process(t.worker(quorate.ConsumeOptions{}), 3)
	t.expectWarnings(t.topic, 0)
}

func checkGrownSettings(t topicTest) {
	t.command("topic", "configure", t.topic, "--set", "compression.type=lz4")
	check(t, second(t.client.GrowTopic(t.ctx, t.topic, 5)))
	t.put(t.client.Table(t.topic).Partition(4), "ada", "in a table")
	// Only the added partition is left to recreate the settings from.
	for _, suffix := range []string{"", "/1", "/2", "/3"} {
		check(t, t.client.AsLogs().DeleteLog(t.ctx, t.topic+suffix, quorate.ChangeOptions{}))
	}
	for partition := range 4 {
		t.command("topic", "recreate", t.topic, "--partition", fmt.Sprint(partition))
	}
	if described := t.command("topic", "describe", t.topic); !strings.Contains(described, "lz4") {
		t.Error(described)
	}
}

func checkCallsForOneLog(t topicTest) {
	client := t.cluster.client()
	check(t, second(client.AsLogs().Consume(t.ctx, t.topic, "one", quorate.ConsumeOptions{})))
	t.expectWarnings(t.topic, 0)
	for range 2 {
		check(t, second(client.Consume(t.ctx, t.topic, "one", quorate.ConsumeOptions{})))
		t.expectWarnings(t.topic, 1)
	}
	check(t, client.Close())

	client = t.cluster.client()
	for _, call := range []func(*quorate.Client) error{
		func(c *quorate.Client) error { return second(c.Read(t.ctx, t.topic, quorate.ReadOptions{})) },
		func(c *quorate.Client) error { return second(c.Tail(t.ctx, t.topic, quorate.TailOptions{})) },
		func(c *quorate.Client) error { return second(c.Table(t.topic).Scan(t.ctx, quorate.ScanOptions{})) },
		func(c *quorate.Client) error { return second(c.Table(t.topic).Cached(t.ctx, quorate.CacheOptions{})) },
		func(c *quorate.Client) error { return second(c.TrimLog(t.ctx, t.topic, 0, quorate.ChangeOptions{})) },
		func(c *quorate.Client) error {
			return second(c.DescribeCursor(t.ctx, t.topic, "one", quorate.Consistency{}))
		},
		func(c *quorate.Client) error {
			return second(c.SetCursor(t.ctx, t.topic, "two", quorate.CursorOptions{To: quorate.AtOffset(0)}))
		},
	} {
		expectPartitioned(t.T, call(client))
		check(t, call(client.AsLogs()))
	}
	check(t, client.Close())
	expectPartitioned(t.T, second(t.client.Append(t.ctx, t.topic, quorate.Put("ada", nil))))

	t.compact()
	t.expect(valuesOf(t.ctx, t, t.client.AsLogs(), t.topic), "[new new new]")
	t.expectWarnings(t.topic, 1)
}

func second[T any](_ T, err error) error { return err }
