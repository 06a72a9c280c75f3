package main

import (
	"maps"
	"testing"

	"versus/report"
)

func TestReplaysAreWeightedByTheirLength(t *testing.T) {
	got := summarizeReplays([]coldReplay{
		{records: 600, seconds: 1, diskBytes: 100, figures: report.Figures{report.AllNodes: 70, report.JITCores: 1}},
		{records: 600, seconds: 3, diskBytes: 200, figures: report.Figures{report.AllNodes: 50, report.OtherCores: 1}},
	}, 100)
	want := report.Figures{
		report.ReplayRecords: 300, report.ReplayDisk: 1.5, report.ReplaySeconds: 4,
		report.AllNodes: 70, report.JITCores: 0.25, report.OtherCores: 0.75,
	}
	if !maps.Equal(got, want) {
		t.Errorf("the figures are %v", got)
	}
}
