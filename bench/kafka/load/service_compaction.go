package main

import (
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Records of the compacted topic: their number, and the latest offset of each key.
type updateLedger struct {
	mutex   sync.Mutex
	records int
	latest  map[string]int64
}

func (l *updateLedger) add(r *kgo.Record) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.latest == nil {
		l.latest = map[string]int64{}
	}
	l.records++
	// Different producers can get their acknowledgements for a key in any order.
	l.latest[string(r.Key)] = max(l.latest[string(r.Key)], r.Offset)
}

// The callback for a producer.
func (l *updateLedger) acknowledge(r *kgo.Record, err error) {
	check(err)
	l.add(r)
}

// Fails unless a consumer has read the latest acknowledged record of every key.
func verifyLatest(acknowledged, read *updateLedger) error {
	for key, offset := range acknowledged.latest {
		if last, found := read.latest[key]; !found || last != offset {
			return fmt.Errorf("%s does not end with offset %d for the key %s", compactedTopic, offset, key)
		}
	}
	return nil
}

func verifyCompacted(acknowledged, read *updateLedger) error {
	if read.records >= acknowledged.records {
		return fmt.Errorf("%s is not compacted: it has %d records, and %d were written", compactedTopic, read.records, acknowledged.records)
	}
	return nil
}

// Reads the compacted topic back, while no producer is running.
func (d *deployment) requireCompacted() {
	d.require(eventually(catchUpTimeout, func() error {
		var read updateLedger
		d.readToEnd(compactedTopic, read.add)
		d.require(verifyLatest(&d.updates, &read))
		return verifyCompacted(&d.updates, &read)
	}))
}
