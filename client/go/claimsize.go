package quorate

import "time"

const (
	// How long the work on one claim should take: long enough to make the cost of claiming small, and short enough
	// that records don't wait at a busy worker while others are idle.
	claimTarget = 500 * time.Millisecond
	// The most records in a claim of adaptive size.
	maxClaimSize = 1000
	// A claim is at most this many times larger than the previous one, whose records may have been unusually quick.
	maxClaimGrowth = 8
)

// How many records a worker of a shared cursor claims, from how long its earlier claims took. No I/O, no clock.
//
// A program may have a fixed cost for each delivery, such as a database commit. Smaller claims would only slow it down.
// So slow claims are doubled as long as that adds little time, and the largest size that did is kept as a floor.
type claimSize struct {
	next, floor int
	probing     bool
	// The last claim that raised the floor. Zero if there was none.
	lastRecords int
	lastTook    time.Duration
}

func newClaimSize() claimSize { return claimSize{next: 1, floor: 1, probing: true} }

// The queue is empty, so the next records should be spread over all idle workers.
func (s *claimSize) foundNothing() { s.next = s.floor }

// The program has asked for more, this long after it got the first of the claim's records.
func (s *claimSize) finished(records int, took time.Duration) {
	fit := int(min(int64(records)*int64(claimTarget)/int64(max(took, 1)), int64(records)*maxClaimGrowth))
	probe := s.probing && records == s.next && took > claimTarget/2
	switch {
	case probe && (s.lastRecords == 0 || records > s.lastRecords && took < s.lastTook*3/2):
		s.floor, s.lastRecords, s.lastTook = records, records, took
		fit = 2 * records
	case probe:
		s.probing = false
	case s.lastRecords > 0 && took > 4*s.lastTook:
		s.floor = 1
	}
	s.next = min(max(fit, s.floor), maxClaimSize)
}
