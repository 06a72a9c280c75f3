package quorate

import (
	"slices"
	"testing"
)

func TestWhatClaimsRepeatIsReportedOnce(t *testing.T) {
	of := func(from, to, records uint64) Missed { return Missed{Offsets{from, to}, records} }
	var reported []Missed
	missed := missedRecords{report: func(news Missed) { reported = append(reported, news) }}
	missed.skipped(Offsets{2, 4})
	missed.skipped(Offsets{4, 5})
	// The last two have holes: records that were with other workers.
	for _, all := range []Missed{of(2, 5, 3), of(2, 7, 5), of(10, 11, 1), of(0, 20, 4), of(0, 20, 6)} {
		missed.claimed(&all)
	}
	expected := []Missed{of(2, 4, 2), of(4, 5, 1), of(5, 7, 2), of(10, 11, 1), of(0, 20, 4), of(0, 20, 2)}
	if !slices.Equal(reported, expected) {
		t.Errorf("%+v", reported)
	}
}
