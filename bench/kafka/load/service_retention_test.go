package main

import (
	"strings"
	"testing"
)

// Reports whether an error contains the text. An empty text expects no error.
func failsWith(err error, text string) bool {
	if err == nil {
		return text == ""
	}
	return text != "" && strings.Contains(err.Error(), text)
}

func TestEveryPartitionMustBeAtItsLimit(t *testing.T) {
	plan := servicePlan{partitions: 2, sizeMiB: 8}
	for second, want := range map[partitionState]string{
		{start: 1, bytes: 4<<20 - 5000}: "",
		{start: 1, bytes: 5 << 20}:      "",
		{start: 0, bytes: 4 << 20}:      "partition 1 has never been trimmed",
		{start: 1, bytes: 2 << 20}:      "partition 1 is not at its limit",
		{start: 1, bytes: 5<<20 + 1}:    "partition 1 is not at its limit",
	} {
		if err := plan.verifyAtLimit(topicState{0: {start: 1, bytes: 4 << 20}, 1: second}); !failsWith(err, want) {
			t.Errorf("%+v results in %v", second, err)
		}
	}
	if plan.verifyAtLimit(topicState{0: {start: 1, bytes: 4 << 20}}) == nil {
		t.Error("a missing partition is accepted")
	}
}

func TestAMeasurementWithoutATrimIsRejected(t *testing.T) {
	before := topicState{0: {start: 10, end: 100}, 1: {start: 20, end: 100}}
	if share, err := trimmedShare(before, topicState{0: {start: 40, end: 120}, 1: {start: 20, end: 140}}); share != 0.5 || err != nil {
		t.Errorf("30 trimmed records for 60 new ones result in %g, %v", share, err)
	}
	if _, err := trimmedShare(before, topicState{0: {start: 10, end: 120}, 1: {start: 20, end: 140}}); !failsWith(err, "0 records were trimmed") {
		t.Errorf("the error is %v", err)
	}
}
