package quorate_test

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate"
)

// The same table as in proto/src/schedules.rs.
func TestNamesOfSchedulesNeverChange(t *testing.T) {
	for log, expected := range map[string]string{
		"jobs": "{jobs}-later", "jobs/3": "{jobs/3}-later", "{7}/jobs": "{7}/jobs-later", "{jobs}": "{jobs}.later",
		"a{b": "{a{b}-later", "a}b": "", "{}b": "", strings.Repeat("x", 248): "",
	} {
		if name := quorate.ScheduleName(log); name != expected {
			t.Errorf("the schedule of %q is %q", log, name)
		}
	}
}

// The waiting records as PARTITION:ID=VALUE.
func (t topicTest) waiting() []string {
	t.Helper()
	waiting, err := t.client.Schedule(t.topic).List(t.ctx)
	check(t, err)
	var found []string
	for _, one := range waiting {
		found = append(found, fmt.Sprintf("%d:%s=%s", one.Partition, one.ID, one.Record.Value))
	}
	return found
}

func checkSchedule(t topicTest) {
	schedule := t.client.Schedule(t.topic)
	t.expect(t.waiting(), "[]")
	t.refused(second(t.client.Schedule("unknown").List(t.ctx)), quorate.ErrLogNotFound)
	t.refused(second(schedule.Append(t.ctx, quorate.Delete("k"), quorate.Due{}, "")), quorate.ErrInvalid)

	record := quorate.Record{
		Key: []byte("ada"), Value: []byte("soon"), Timestamp: time.UnixMilli(7),
		Headers: []quorate.Header{{Name: "null"}, {Name: "trace", Value: []byte("7")}}, NullHeaders: []int{0},
	}
	tomorrow := time.UnixMilli(time.Now().Add(24 * time.Hour).UnixMilli())
	waits, err := schedule.Append(t.ctx, record, quorate.DueAt(tomorrow), "")
	check(t, err)
	waiting, err := schedule.List(t.ctx)
	check(t, err)
	if len(waiting) != 1 || waiting[0].ID != waits || !waiting[0].Due.Equal(tomorrow) ||
		!reflect.DeepEqual(waiting[0].Record, record) {
		t.Fatalf("%+v", waiting)
	}
	expectFailure(t.T, t.client.DeleteTopic(t.ctx, t.topic), quorate.ErrInvalid, quorate.EffectNone)
	t.refused(second(t.client.Fence(t.ctx, t.topic, quorate.FenceOptions{})), quorate.ErrInvalid)

	tailer := t.tail(quorate.FromOldest())
	for _, due := range []quorate.Due{{}, quorate.DueIn(50 * time.Millisecond), quorate.DueAt(time.Unix(1, 0))} {
		id, err := schedule.Append(t.ctx, record, due, "")
		check(t, err)
		came, err := tailer.Next(t.ctx)
		check(t, err)
		if !reflect.DeepEqual(came.Record, record) || came.Partition != quorate.PartitionFor(record.Key, 3) {
			t.Errorf("%+v", came)
		}
		t.expect(fmt.Sprint(schedule.Cancel(t.ctx, id)), "false <nil>")
	}
	t.expect(fmt.Sprint(schedule.Cancel(t.ctx, waits)), "true <nil>")
	t.expect(len(t.read(quorate.Start{})), "3")
	check(t, t.client.DeleteTopic(t.ctx, t.topic))
}

func checkReplacedSchedule(t topicTest) {
	schedule := t.client.Schedule(t.topic)
	// With three partitions, these keys are in different ones.
	for _, key := range []string{"ada", "bob", "cy"} {
		check(t, second(schedule.Append(t.ctx, quorate.Put(key, []byte(key)), quorate.DueIn(time.Hour), "order")))
		t.expect(t.waiting(), fmt.Sprintf("[%d:order=%s]", quorate.PartitionFor([]byte(key), 3), key))
	}
	if listed := t.command("scan", t.topic, "--scheduled"); !strings.Contains(listed, "order") {
		t.Errorf("the command line lists %q", listed)
	}
}

func checkConcurrentReplacements(t topicTest) {
	schedule := t.client.Schedule(t.topic)
	for round := range 10 {
		id := fmt.Sprint("order-", round)
		var callers sync.WaitGroup
		for _, key := range []string{"ada", "bob", "cy"} {
			callers.Go(func() {
				if _, err := schedule.Append(t.ctx, quorate.Put(key, nil), quorate.DueIn(time.Hour), id); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		// A list shows each id once, so this counts the rows.
		rows := 0
		for _, log := range []string{t.topic, t.topic + "/1", t.topic + "/2"} {
			// A partition without a schedule has no rows.
			found, _ := t.client.Table(quorate.ScheduleName(log)).GetMany(t.ctx, []string{id}, quorate.Consistency{})
			rows += len(found.Rows)
		}
		t.expect(rows, "1")
	}
}
