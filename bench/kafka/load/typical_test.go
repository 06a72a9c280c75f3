package main

import (
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOptionsSelectAndChangeTheTypicalLoads(t *testing.T) {
	for v, want := range map[variation][]string{
		{}: {
			"steady: 2000 records/s, 12 partitions, 3 live consumers, lz4",
			"wide: 5000 records/s, 100 partitions, 1 live consumer, lz4",
			"bulk: unpaced, 12 partitions, 0 live consumers, zstd",
		},
		{only: "transactions"}: {"transactions: unpaced, commits every 100 ms, 12 partitions, 0 live consumers, zstd"},
		{only: "bulk,wide", partitions: 1, rate: 70, codec: "gzip"}: {
			"wide: 70 records/s, 1 partition, 1 live consumer, gzip",
			"bulk: unpaced, 1 partition, 0 live consumers, gzip",
		},
	} {
		loads, err := v.loads()
		var got []string
		for _, l := range loads {
			got = append(got, l.title())
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%+v results in %q, %v", v, got, err)
		}
	}
}

func TestAnInvalidOptionIsNamed(t *testing.T) {
	for v, want := range map[variation]string{{only: "wide,tall"}: "tall", {codec: "zip"}: `"zip"`, {rate: -1}: "-1", {partitions: -2}: "-2"} {
		if _, err := v.loads(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error for %+v is %v", v, err)
		}
	}
}

// Results are comparable only as long as the events compress alike.
func TestTheEventsNeverChange(t *testing.T) {
	keys, events := orderEvents()
	var sum uint32
	for _, bytes := range slices.Concat(keys, events) {
		sum = crc32.Update(sum, crc32.IEEETable, bytes)
	}
	if sum != 0x0234553b {
		t.Errorf("their checksum is %#x", sum)
	}
}

func TestAConsumerRejectsGapsAndRepetitions(t *testing.T) {
	for offset, isValid := range map[int64]bool{0: false, 1: true, 2: false} {
		next := nextOffsets{}
		for partition := range int32(2) {
			if err := next.advance(&kgo.Record{Partition: partition}); err != nil {
				t.Fatal(err)
			}
		}
		if err := next.advance(&kgo.Record{Offset: offset}); (err == nil) != isValid {
			t.Errorf("offset %d after 0 results in %v", offset, err)
		}
	}
}
