package quorate_test

import (
	"errors"
	"slices"
	"testing"

	"quorate"
)

func TestTheTextOfABookmarkComesBack(t *testing.T) {
	bookmark := quorate.Bookmark{Incarnation: 1 << 52, NextOffset: 7}
	if parsed, err := quorate.ParseBookmark(bookmark.String()); err != nil || parsed != bookmark {
		t.Errorf("%v: %v, %v", bookmark, parsed, err)
	}
	for _, text := range []string{"", "7", "7:", ":7", "+1:2", "1:-2", "1:2:3", "1:99999999999999999999"} {
		if _, err := quorate.ParseBookmark(text); !errors.Is(err, quorate.ErrInvalid) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestTheBookmarkOfATailAdvancesWithItsRecords(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.fill(2, 1)
		client, ctx := cluster.client(), t.Context()
		_, header, err := client.DescribeLog(ctx, "l", quorate.Consistency{})
		check(t, err)
		required := quorate.Consistency{Level: quorate.Eventual, Bookmark: header.Bookmark()}
		tailer, err := client.Tail(ctx, "l", quorate.TailOptions{Consistency: required})
		check(t, err)
		defer tailer.Close()
		if tailer.Bookmark() != required.Bookmark {
			t.Errorf("the tail began at %v, before %v", tailer.Bookmark(), required.Bookmark)
		}
		appended, err := client.Append(ctx, "l", quorate.Record{Value: []byte("2")})
		check(t, err)
		_, err = tailer.Next(ctx)
		check(t, err)
		if tailer.Bookmark() != appended.Bookmark() {
			t.Errorf("the tail is at %v, not at %v", tailer.Bookmark(), appended.Bookmark())
		}
	})
}

func TestAProducerWaitsForTheMirrorAndKeepsItsOrder(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.onWrite = func(write int) fault {
			if write < 3 || write%50 == 0 {
				return mirrorBehind
			}
			return fine
		}
		producer, err := cluster.client().NewProducer(t.Context(), "l", quorate.ProducerOptions{TargetBatchBytes: 1})
		check(t, err)
		for _, value := range numbered(100) {
			_, err := producer.Append(t.Context(), quorate.Record{Value: []byte(value)})
			check(t, err)
		}
		check(t, producer.Flush(t.Context()))
		if values := cluster.values(); !slices.Equal(values, numbered(100)) {
			t.Errorf("the log has %v", values)
		}
	})
}
