package main

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTheDefaultPlanHasAHundredPartitionsWithKafkasSmallestSegments(t *testing.T) {
	p, err := newServicePlan(0, 0, 0)
	if err != nil || p.title() != "100 partitions that keep 300 MiB" || p.retentionBytes() != 3<<20 || p.segmentBytes() != 1<<20 {
		t.Errorf("the plan is %+v, %v", p, err)
	}
}

func TestAnInvalidPlanIsRefused(t *testing.T) {
	for p, want := range map[servicePlan]string{{sizeMiB: 99}: "99 MiB", {partitions: 301}: "301 partitions", {rate: -1}: "-1"} {
		if _, err := newServicePlan(p.partitions, p.sizeMiB, p.rate); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error for %+v is %v", p, err)
		}
	}
}

func TestEveryPartitionIsFilledPastItsLimitByADifferentAmount(t *testing.T) {
	for _, sizeMiB := range []int{100, 3000, 100_000} {
		p, previous := servicePlan{partitions: 100, sizeMiB: sizeMiB}, 0
		for partition := range p.partitions {
			batches := p.fillBatches(partition)
			if int64(batches)*fillBatchBytes <= p.retentionBytes()+p.segmentBytes() || batches <= previous {
				t.Errorf("partition %d of %d MiB gets %d batches", partition, sizeMiB, batches)
			}
			previous = batches
		}
	}
}

func TestTheEstimatedSizeOfABatchIsSlightlyTooLow(t *testing.T) {
	const batches = 100
	keys, events := orderEvents()
	snappy := must(kgo.DefaultCompressor(kgo.SnappyCompression()))
	total := 0
	for batch := range batches {
		var plain []byte
		for n := range fillBatchRecords {
			// The offset's delta stands in for a record's framing.
			plain = binary.AppendVarint(plain, int64(n))
			plain = append(append(plain, keys[batch*fillBatchRecords+n]...), events[batch*fillBatchRecords+n]...)
		}
		compressed, _ := snappy.Compress(new(bytes.Buffer), plain)
		total += len(compressed)
	}
	if mean := total / batches; mean < fillBatchBytes || mean > fillBatchBytes*11/10 {
		t.Errorf("a batch has %d bytes", mean)
	}
}
