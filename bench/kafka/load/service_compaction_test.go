package main

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The records with these offsets, of a partition whose keys are a, b and a.
func ledgerOf(offsets ...int64) *updateLedger {
	var ledger updateLedger
	for _, offset := range offsets {
		ledger.add(&kgo.Record{Key: []byte{"aba"[offset]}, Offset: offset})
	}
	return &ledger
}

func TestCompactionMustKeepTheLatestRecordOfEveryKey(t *testing.T) {
	acknowledged := ledgerOf(2, 0, 1)
	for read, want := range map[*updateLedger]string{ledgerOf(1, 2): "", ledgerOf(0, 1): "the key a", ledgerOf(2): "the key b"} {
		if err := verifyLatest(acknowledged, read); !failsWith(err, want) {
			t.Errorf("%v results in %v", read.latest, err)
		}
	}
}

func TestATopicThatKeepsAllRecordsIsNotCompacted(t *testing.T) {
	for read, want := range map[*updateLedger]string{ledgerOf(1, 2): "", ledgerOf(0, 1, 2): "is not compacted"} {
		if err := verifyCompacted(ledgerOf(0, 1, 2), read); !failsWith(err, want) {
			t.Errorf("%d records result in %v", read.records, err)
		}
	}
}
