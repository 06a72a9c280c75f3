package quorate_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"quorate"
	"quorate/quoratev1"
)

func createTopic(t topicTest) {
	_, err := t.client.CreateTopic(t.ctx, t.topic, quorate.TopicOptions{Partitions: 3, MaxAge: time.Hour})
	check(t, err)
}

func TestWholeTopicsOnRealNodes(t *testing.T) {
	tests := map[string]func(topicTest){
		"readers-get-all-partitions-even-added-ones":   checkTopicReaders,
		"a-cursor-moves-in-all-partitions":             checkRewind,
		"a-lost-partition-is-named":                    checkReadsOfLostPartition,
		"an-interrupted-growth-is-finished":            checkInterruptedGrowth,
		"an-interrupted-deletion-is-finished":          checkInterruptedDeletion,
		"a-deletion-removes-only-what-the-topic-left":  checkLeftovers,
		"scheduled-records-wait-and-come-once":         checkSchedule,
		"an-id-that-waits-is-replaced":                 checkReplacedSchedule,
		"concurrent-callers-leave-one-record-of-an-id": checkConcurrentReplacements,
		"changes-by-name-cover-all-partitions":         checkChangesByName,
	}
	runTopicTests(t, tests, createTopic)
}

func (t topicTest) append(partition int, value string) quorate.Appended {
	t.Helper()
	log := strings.TrimSuffix(fmt.Sprint(t.topic, "/", partition), "/0")
	appended, err := t.client.Append(t.ctx, log, quorate.Text(value))
	check(t, err)
	return appended
}

func showRecord(record quorate.TopicRecord) string {
	return fmt.Sprintf("%d@%d=%s", record.Partition, record.Offset, record.Value)
}

func (t topicTest) read(from quorate.Start) []string {
	t.Helper()
	var found []string
	for record, err := range t.client.ReadTopic(t.ctx, t.topic, quorate.TopicReadOptions{From: from}) {
		check(t, err)
		found = append(found, showRecord(record))
	}
	return found
}

func (t topicTest) tail(from quorate.Start) *quorate.TopicTailer {
	t.Helper()
	tailer, err := t.client.TailTopic(t.ctx, t.topic, quorate.TopicTailOptions{From: from})
	check(t, err)
	t.Cleanup(tailer.Close)
	return tailer
}

// The next records, sorted.
func (t topicTest) take(tailer *quorate.TopicTailer, count int) []string {
	t.Helper()
	var found []string
	for range count {
		record, err := tailer.Next(t.ctx)
		check(t, err)
		found = append(found, showRecord(record))
	}
	slices.Sort(found)
	return found
}

func (t topicTest) lag() []string {
	t.Helper()
	groups, err := t.client.TopicLag(t.ctx, t.topic)
	check(t, err)
	var found []string
	for _, group := range groups {
		found = append(found, fmt.Sprint(group.Cursor, "=", group.Partitions))
	}
	return found
}

// The numbers of partitions of the topics with this prefix, and the names of the strays after the prefix.
func (t topicTest) list(prefix string) string {
	t.Helper()
	list, err := t.client.Topics(t.ctx, prefix)
	check(t, err)
	var counts []int
	for _, topic := range list.Topics {
		counts = append(counts, len(topic.Partitions))
	}
	var strays []string
	for _, log := range list.Strays {
		strays = append(strays, strings.TrimPrefix(log.Name, prefix))
	}
	return fmt.Sprint(counts, strays)
}

// Changes the topic's attributes, as a program of 0.10.0 does that is interrupted after its first step.
func (t topicTest) setAttributes(changes map[string]string) {
	t.Helper()
	connection, err := t.client.Connection(t.cluster.endpoints[0])
	check(t, err)
	stub := quoratev1.NewLogServiceClient(connection)
	described, err := stub.DescribeLog(t.ctx, &quoratev1.DescribeLogRequest{Name: t.topic})
	check(t, err)
	entries := slices.DeleteFunc(described.Log.Attributes.Entries, func(entry *quoratev1.Attribute) bool {
		return changes[entry.Name] != ""
	})
	for name, value := range changes {
		entries = append(entries, &quoratev1.Attribute{Name: name, Value: value})
	}
	request := &quoratev1.SetAttributesRequest{Name: t.topic, Attributes: &quoratev1.Attributes{Entries: entries}}
	check(t, second(stub.SetAttributes(metadata.AppendToOutgoingContext(t.ctx, "quorate-topic-step", "true"), request)))
}

func checkTopicReaders(t topicTest) {
	t.append(2, "a")
	t.append(0, "b")
	t.append(0, "c")
	t.expect(t.read(quorate.Start{}), "[0@0=b 0@1=c 2@0=a]")
	t.expect(t.read(quorate.FromLast(1)), "[0@1=c 2@0=a]")
	t.expect(t.take(t.tail(quorate.FromOldest()), 3), "[0@0=b 0@1=c 2@0=a]")

	tailer := t.tail(quorate.Start{})
	canceled, cancel := context.WithCancel(t.ctx)
	cancel()
	t.refused(second(tailer.Next(canceled)), quorate.ErrCanceled)
	check(t, second(t.client.GrowTopic(t.ctx, t.topic, 5)))
	t.append(4, "d")
	t.append(2, "e")
	t.expect(t.take(tailer, 2), "[2@1=e 4@0=d]")
	tailer.Close()
	t.refused(second(tailer.Next(t.ctx)), quorate.ErrClosed)
}

func checkRewind(t topicTest) {
	old := t.append(0, "old")
	t.until("the clock has advanced", func() bool { return time.Since(old.Time) > time.Millisecond })
	since := t.append(0, "new").Time
	t.append(2, "new")
	for _, cursor := range []string{"billing", "_progress.other"} {
		options := quorate.CursorOptions{Shared: true, To: quorate.AtEnd()}
		check(t, second(t.client.SetCursor(t.ctx, t.topic+"/2", cursor, options)))
	}
	t.expect(t.lag(), "[billing=[2 0 0]]")
	for to, expected := range map[quorate.Start]string{
		quorate.FromEnd(): "[0 0 0]", quorate.FromOldest(): "[2 0 1]", quorate.FromTime(since): "[1 0 1]",
	} {
		check(t, second(t.client.RewindTopic(t.ctx, t.topic, "billing", to)))
		t.expect(t.lag(), "[billing="+expected+"]")
	}
	listed, err := t.client.ListCursors(t.ctx, quorate.CursorQuery{LogPrefix: t.topic + "/", CursorPrefix: "bill"})
	check(t, err)
	if len(listed) != 2 || listed[1].Log != t.topic+"/2" || !listed[1].Shared {
		t.Errorf("%+v", listed)
	}
}

func checkReadsOfLostPartition(t topicTest) {
	t.append(0, "a")
	tailer := t.tail(quorate.Start{})
	check(t, t.client.DeleteLog(t.ctx, t.topic+"/2", quorate.ChangeOptions{}))
	failures := []error{
		second(tailer.Next(t.ctx)),
		second(t.client.TailTopic(t.ctx, t.topic, quorate.TopicTailOptions{})),
		second(t.client.TopicLag(t.ctx, t.topic)),
		second(t.client.RewindTopic(t.ctx, t.topic, "billing", quorate.FromEnd())),
	}
	for _, err := range t.client.ReadTopic(t.ctx, t.topic, quorate.TopicReadOptions{}) {
		failures = append(failures, err)
	}
	for _, err := range t.client.ScanTopic(t.ctx, t.topic, quorate.ScanOptions{}) {
		failures = append(failures, err)
	}
	list, err := t.client.Topics(t.ctx, t.topic)
	check(t, err)
	for _, err := range append(failures, list.Topics[0].Partitions[2].Err) {
		t.refused(err, quorate.ErrLogNotFound)
		if !strings.Contains(err.Error(), "partition 2 of") {
			t.Error(err)
		}
	}
}

func checkInterruptedGrowth(t topicTest) {
	t.refused(second(t.client.GrowTopic(t.ctx, t.topic, 2)), quorate.ErrInvalid)
	check(t, second(t.client.CreateLog(t.ctx, t.topic+"/6", quorate.CreateOptions{})))
	t.refused(second(t.client.GrowTopic(t.ctx, t.topic, 7)), quorate.ErrInvalid)
	t.expect(t.list(t.topic), "[3 1] []")

	// The lost partition must not come back empty.
	check(t, t.client.DeleteLog(t.ctx, t.topic+"/1", quorate.ChangeOptions{}))
	t.setAttributes(map[string]string{"kafka.partitions": "4", "kafka.creating": "true"})
	info, err := t.client.GrowTopic(t.ctx, t.topic, 5)
	check(t, err)
	t.refused(info.Partitions[1].Err, quorate.ErrLogNotFound)
	t.expect(info.Partitions[3].Retention.MaxAge, "1h0m0s")
	t.command("topic", "recreate", t.topic, "--partition", "1")
	if described := t.command("topic", "describe", t.topic, "--output", "json"); strings.Contains(described, "creating") {
		t.Error(described)
	}

	check(t, second(t.client.CreateLog(t.ctx, "plain", quorate.CreateOptions{})))
	check(t, second(t.client.GrowTopic(t.ctx, "plain", 2)))
	t.expect(t.list("plain"), "[2] []")
	t.command("topic", "delete", "plain", "--yes")
	t.expect(t.list("plain"), "[] []")
}

func checkInterruptedDeletion(t topicTest) {
	t.refused(t.client.DeleteTopic(t.ctx, t.topic+"/1"), quorate.ErrInvalid)
	t.append(1, "old")
	t.setAttributes(map[string]string{"kafka.deleting": "true"})
	t.expect(t.list(t.topic), "[] [ /1 /2]")
	createTopic(t)
	t.expect(t.read(quorate.Start{}), "[]")
	t.setAttributes(map[string]string{"kafka.deleting": "true"})
	check(t, t.client.DeleteTopic(t.ctx, t.topic))
	t.expect(t.list(t.topic), "[] []")
	t.refused(t.client.DeleteTopic(t.ctx, t.topic), quorate.ErrLogNotFound)
}

func checkLeftovers(t topicTest) {
	check(t, second(t.client.CreateLog(t.ctx, t.topic+"/7", quorate.CreateOptions{})))
	check(t, t.client.AsLogs().DeleteLog(t.ctx, t.topic, quorate.ChangeOptions{}))
	t.expect(t.list(t.topic), "[1] [/1 /2]")
	check(t, t.client.DeleteTopic(t.ctx, t.topic))
	t.expect(t.list(t.topic), "[1] []")
}

func checkChangesByName(t topicTest) {
	retention := quorate.Retention{MaxAge: 2 * time.Hour}
	check(t, second(t.client.SetRetention(t.ctx, t.topic, retention, quorate.ChangeOptions{})))
	fenced, err := t.client.Fence(t.ctx, t.topic, quorate.FenceOptions{})
	check(t, err)
	info, err := t.client.GrowTopic(t.ctx, t.topic, 4)
	check(t, err)
	for _, partition := range info.Partitions {
		t.expect(partition.Retention.MaxAge, "2h0m0s")
		t.refused(second(t.client.Append(t.ctx, partition.Name, quorate.Text("old"))), quorate.ErrFenced)
	}
	producer, err := t.client.NewTopicProducer(t.ctx, t.topic, quorate.ProducerOptions{WriterEpoch: fenced.WriterEpoch})
	check(t, err)
	t.expect(t.send(producer, "new"), "3")

	check(t, second(t.client.SetCursor(t.ctx, t.topic, "billing", quorate.CursorOptions{To: quorate.AtEnd()})))
	t.expect(t.lag(), "[billing=[0 0 0 0]]")
	check(t, second(t.client.DeleteCursor(t.ctx, t.topic, "billing", quorate.ChangeOptions{})))
	t.expect(t.lag(), "[]")
	check(t, t.client.DeleteLog(t.ctx, t.topic, quorate.ChangeOptions{}))
	t.expect(t.list(t.topic), "[] []")
}
