package quorate

import (
	"fmt"
	"strconv"
	"strings"
)

// Bookmark is a point in one log that is valid at every site, whereas a [Position] is valid in one cluster. Every
// append and every read has one. Pass it to a later read of the same log ([Consistency.Bookmark]), and the answer
// includes the log up to that point. The zero value is no bookmark.
//
// A writer that must not lose an append with its site waits until the mirror has it:
//
//	_, _, err = mirror.DescribeLog(ctx, "payments", quorate.Consistency{
//		Level: quorate.Eventual, Bookmark: appended.Bookmark(),
//	})
type Bookmark struct {
	Incarnation uint64
	// NextOffset is one more than the offset of the last record that is included.
	NextOffset uint64
}

// ParseBookmark reads the text form of a bookmark.
func ParseBookmark(text string) (Bookmark, error) {
	first, second, _ := strings.Cut(text, ":")
	incarnation, firstErr := strconv.ParseUint(first, 10, 64)
	next, secondErr := strconv.ParseUint(second, 10, 64)
	if firstErr != nil || secondErr != nil {
		return Bookmark{}, newError(ErrInvalid, "%q is not a bookmark: it has the form INCARNATION:OFFSET", text)
	}
	return Bookmark{incarnation, next}, nil
}

// String returns the text form, INCARNATION:OFFSET.
func (b Bookmark) String() string { return fmt.Sprintf("%d:%d", b.Incarnation, b.NextOffset) }

// IsZero reports whether this is the zero value.
func (b Bookmark) IsZero() bool { return b == Bookmark{} }

// Bookmark is for a read, at any site, that has to include this append.
func (a Appended) Bookmark() Bookmark { return Bookmark{a.Incarnation, a.NextOffset} }

// Bookmark is the end of the log in this state, for a later read that must not go back in time.
func (h ReadHeader) Bookmark() Bookmark { return Bookmark{h.Incarnation, h.NextOffset} }

// Bookmark includes the newest header and every record returned so far.
func (t *Tailer) Bookmark() Bookmark {
	bookmark := t.Header().Bookmark()
	if t.progress.next != nil {
		bookmark.NextOffset = max(bookmark.NextOffset, *t.progress.next)
	}
	return bookmark
}
