package main

import "time"

// A commit of one partition's offset.
type commit struct {
	offset int64
	sent   time.Time
	// Zero unless it was acknowledged. Such a commit may take effect at any time.
	acknowledged time.Time
}

// All commits of one partition, in the order in which they were sent.
type commits []*commit

// Where a member should resume that got the partition at the time `assigned`. That is `offset` if a commit had this
// value and was not certainly replaced before then, and otherwise the value of a commit that has replaced it.
func (all commits) resumeAt(offset int64, assigned time.Time) int64 {
	var latest *commit
	for _, c := range all {
		if !c.acknowledged.IsZero() && c.acknowledged.Before(assigned) {
			latest = c
		}
	}
	for _, c := range all {
		replaced := latest != nil && !c.acknowledged.IsZero() && c.acknowledged.Before(latest.sent)
		if c.offset == offset && !replaced {
			return offset
		}
	}
	if latest == nil {
		return 0
	}
	return latest.offset
}
