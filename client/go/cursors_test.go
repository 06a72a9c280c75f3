package quorate_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"quorate"
)

func createLogs(ctx context.Context, t testing.TB, client *quorate.Client, logs ...string) {
	t.Helper()
	for _, log := range logs {
		_, err := client.CreateLog(ctx, log, quorate.CreateOptions{})
		check(t, err)
	}
}

// What the single calls about cursors do.
func checkCursors(t *testing.T, client *quorate.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	const in, out = "{c}/in", "{c}/out"
	createLogs(ctx, t, client, in, out)
	_, err := client.Append(ctx, in, records("0", "1", "2", "3", "4", "5")...)
	check(t, err)

	_, err = client.Claim(ctx, in, "billing", quorate.ClaimOptions{})
	expectFailure(t, err, quorate.ErrCursorNotFound, quorate.EffectNone)
	// Asks for the same claim each time.
	claim := func(worker string) quorate.Claimed {
		t.Helper()
		claimed, err := client.Claim(ctx, in, "billing", quorate.ClaimOptions{
			Attempt: [16]byte{worker[0]}, Worker: worker, Lease: 300 * time.Millisecond, Create: true,
		})
		check(t, err)
		return claimed
	}
	first := claim("a")
	if everything := []quorate.Handed{{Deliveries: 1}}; !slices.Equal(first.Handed, everything) || first.Claim == 0 {
		t.Errorf("%+v", first)
	}
	if again := claim("a"); again.Claim != first.Claim {
		t.Errorf("%+v after %+v", again, first)
	}
	if none := claim("b"); none.Claim != 0 || none.Holder != "a" || none.RetryAfter == 0 {
		t.Errorf("%+v", none)
	}
	acknowledge := func(number uint64, done quorate.Offsets) quorate.Acknowledgement {
		return quorate.Acknowledgement{Log: in, Cursor: "billing", Claim: number, Done: []quorate.Offsets{done}}
	}
	half := acknowledge(first.Claim, quorate.Offsets{To: 2})
	half.State = []byte("row 7")
	for range 2 {
		offset, err := client.Acknowledge(ctx, half)
		check(t, err)
		if offset != 2 {
			t.Errorf("offset %d", offset)
		}
	}
	// When the lease of the first is over.
	second := claim("b")
	for second.Claim == 0 {
		time.Sleep(20 * time.Millisecond)
		second = claim("b")
	}
	if second.Handed[0] != (quorate.Handed{From: 2, Deliveries: 2}) || string(second.State) != "row 7" {
		t.Errorf("%+v", second)
	}

	_, err = client.Acknowledge(ctx, acknowledge(first.Claim, quorate.Offsets{From: 2, To: 3}))
	expectFailure(t, err, quorate.ErrClaimLost, quorate.EffectNone)
	step := func(number uint64, value string) error {
		part := quorate.AppendPart{Log: out, Records: records(value)}
		part.Options.Producer = quorate.NewProducerID()
		done := acknowledge(number, quorate.Offsets{From: 2, To: 3})
		_, err := client.AppendAndAcknowledge(ctx, []quorate.Acknowledgement{done}, part)
		return err
	}
	expectFailure(t, step(first.Claim, "lost"), quorate.ErrClaimLost, quorate.EffectNone)
	check(t, step(second.Claim, "once"))
	expectFailure(t, step(second.Claim, "twice"), quorate.ErrAlreadyAcknowledged, quorate.EffectApplied)
	if found := valuesOf(ctx, t, client, out); !slices.Equal(found, []string{"once"}) {
		t.Errorf("%q", found)
	}

	for _, name := range []string{"y", "x"} {
		made, err := client.SetCursor(ctx, in, name, quorate.CursorOptions{
			Shared: true, To: quorate.AtOffset(4), Hold: &quorate.CursorHold{MaxBytes: 7, MaxAge: time.Hour},
		})
		check(t, err)
		if !made.Shared || made.Offset != 4 || made.Hold != (quorate.CursorHold{MaxBytes: 7, MaxAge: time.Hour}) {
			t.Errorf("%+v", made)
		}
	}
	found := []string{}
	for cursor, err := range client.Cursors(ctx, in, quorate.Consistency{}) {
		check(t, err)
		workers := ""
		for _, claim := range cursor.Claims {
			workers += claim.Worker
		}
		found = append(found, fmt.Sprintf("%s %v %d %d %s",
			cursor.Name, cursor.Shared, cursor.Offset, cursor.BehindRecords, workers))
	}
	if !slices.Equal(found, []string{"billing false 3 3 b", "x true 4 2 ", "y true 4 2 "}) {
		t.Errorf("%q", found)
	}
	_, err = client.SetCursor(ctx, in, "billing", quorate.CursorOptions{Shared: true})
	expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
	moved, err := client.SetCursor(ctx, in, "billing", quorate.CursorOptions{To: quorate.AtEnd()})
	check(t, err)
	if moved.Offset != 6 || len(moved.Claims) != 0 || string(moved.State) != "row 7" {
		t.Errorf("%+v", moved)
	}
	for _, existed := range []bool{true, false} {
		found, err := client.DeleteCursor(ctx, in, "billing", quorate.ChangeOptions{})
		check(t, err)
		if found != existed {
			t.Errorf("it existed: %v", found)
		}
	}
	_, err = client.DescribeCursor(ctx, in, "billing", quorate.Consistency{Level: quorate.Linearizable})
	expectFailure(t, err, quorate.ErrCursorNotFound, quorate.EffectNone)
}

func valuesOf(ctx context.Context, t testing.TB, client *quorate.Client, log string) []string {
	t.Helper()
	reader, err := client.Read(ctx, log, quorate.ReadOptions{
		Consistency: quorate.Consistency{Level: quorate.Linearizable},
	})
	check(t, err)
	values := []string{}
	for record, err := range reader.All(ctx) {
		check(t, err)
		values = append(values, string(record.Value))
	}
	return values
}
