package main

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Records with these offsets. Each was due at its offset, in seconds.
func dueRecords(offsets ...int64) (records []*kgo.Record) {
	for _, offset := range offsets {
		due := kgo.RecordHeader{Value: binary.BigEndian.AppendUint64(nil, uint64(offset*1e6))}
		records = append(records, &kgo.Record{Offset: offset, Headers: []kgo.RecordHeader{due}})
	}
	return records
}

func TestOnlyRecordsThatWereDueInAPeriodCountHoweverLateTheyArrive(t *testing.T) {
	var g group
	g.timed.Store(true)
	if err := g.receive(dueRecords(5, 6, 7, 8), nextOffsets{0: 5}, time.Unix(60, 0)); err != nil {
		t.Fatal(err)
	}
	if got := g.takeLatencies(time.Unix(6, 0), time.Unix(8, 0)); !slices.Equal(got, []time.Duration{54 * time.Second, 53 * time.Second}) {
		t.Errorf("the latencies are %v", got)
	}
	if again := g.takeLatencies(time.Unix(0, 0), time.Unix(60, 0)); len(again) > 0 {
		t.Errorf("the next measurement gets %v", again)
	}
}

func TestAGroupRejectsRecordsAfterATrimmedGap(t *testing.T) {
	var g group
	if err := g.receive(dueRecords(5, 9), nextOffsets{0: 5}, time.Time{}); !failsWith(err, "offset 9 in place of 6") {
		t.Errorf("the error is %v", err)
	}
}

func TestAGroupMustGetExactlyTheRecordsThatWereSent(t *testing.T) {
	var g group
	g.seen.Store(10)
	for _, c := range []struct {
		sent, lag int64
		want      string
	}{{10, 0, ""}, {12, 2, ""}, {12, 0, "lacks 2 records"}, {8, 5, "2 records more"}} {
		if err := g.await(func() int64 { return c.sent }, c.lag, 0); !failsWith(err, c.want) {
			t.Errorf("%+v results in %v", c, err)
		}
	}
}
