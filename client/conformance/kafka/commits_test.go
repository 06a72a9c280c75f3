package main

import (
	"testing"
	"time"
)

func TestAMemberResumesAtACommitThatMayStillBeTheLatest(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	all := commits{{10, at(1), at(2)}, {20, at(3), time.Time{}}, {30, at(4), at(6)}}
	for _, c := range []struct {
		why                    string
		offset, assigned, want int64
	}{
		{"nothing is acknowledged yet", 0, 1, 0},
		{"a reset loses a commit", 0, 3, 10},
		{"the next commit is not acknowledged yet", 10, 5, 10},
		{"an unacknowledged commit may be stored", 30, 5, 30},
		{"a replaced commit is stale", 10, 7, 30},
		{"a commit without an answer may arrive late", 20, 7, 20},
		{"nobody has committed it", 31, 7, 30},
	} {
		if got := all.resumeAt(c.offset, at(c.assigned)); got != c.want {
			t.Errorf("%s: %d instead of %d", c.why, got, c.want)
		}
	}
}
