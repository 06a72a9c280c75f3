package quorate

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "quorate/internal/quoratev1"
)

func TestRecordsAreEncodedAsTheProtocolSays(t *testing.T) {
	records := []Record{
		{}, Text("value"), {Value: []byte("v"), Key: []byte{}}, {Key: []byte("gone"), Deleted: true},
		{Value: make([]byte, 300), Headers: []Header{{"trace", []byte("1")}, {"", nil}, {"empty", nil}}},
	}
	wire := &pb.RecordBatch{}
	for _, record := range records {
		one := &pb.Record{Value: record.Value, Key: record.Key, Deleted: record.Deleted}
		for _, header := range record.Headers {
			one.Headers = append(one.Headers, &pb.Header{Key: header.Name, Value: header.Value})
		}
		wire.Records = append(wire.Records, one)
	}
	expected, err := proto.MarshalOptions{Deterministic: true}.Marshal(wire)
	if err != nil {
		t.Fatal(err)
	}
	batch, failure := encode(records)
	if failure != nil || !bytes.Equal(batch.bytes, expected) || batch.records != len(records) {
		t.Errorf("%v: %x instead of %x", failure, batch.bytes, expected)
	}
}

func TestTimestampsAndNullValuesOfRecordsAreKept(t *testing.T) {
	stored, err := proto.Marshal(&pb.RecordBatch{Records: []*pb.Record{
		{NullValue: true, TimestampMs: proto.Int64(-1), Headers: []*pb.Header{{Key: "h", NullValue: true}}},
		{Value: []byte("v"), TimestampMs: proto.Int64(1 << 41)},
	}})
	if err != nil {
		t.Fatal(err)
	}
	read, err := decodeBatch(nil, stored, ReadRecord{})
	if err != nil || len(read) != 2 || read[0].Value != nil || read[0].Headers[0].Name != "h" || string(read[1].Value) != "v" {
		t.Fatalf("%v: %+v", err, read)
	}
	again, failure := encode([]Record{read[0].Record, read[1].Record})
	if failure != nil || !bytes.Equal(again.bytes, stored) {
		t.Errorf("%v: %x instead of %x", failure, again.bytes, stored)
	}
}

func seenAt(group uint32, logIndex uint64) seen {
	return seen{group, logIndex, 3, Position{"cluster" + strconv.Itoa(int(group)) + "/" + strconv.Itoa(int(logIndex))}}
}

func TestSessionTokenFitsIntoACookieAndKeepsEveryGroup(t *testing.T) {
	all := newFrontier()
	for n := range 1000 {
		log := "tenant-" + strconv.Itoa(n) + "/a-log-with-a-rather-long-name"
		all.observe(log, seenAt(uint32(n%16), 1_000_000_000+uint64(n)))
	}
	text := all.encode()
	if len(text) > 4000 || strings.ContainsAny(text, "+/=") {
		t.Errorf("%d characters: %s", len(text), text)
	}
	back, err := decodeFrontier(text)
	if err != nil {
		t.Fatal(err)
	}
	_, expected := all.needs("unseen")
	_, found := back.needs("unseen")
	if len(found) != 16 || len(expected) != 16 {
		t.Fatalf("%d of %d groups", len(found), len(expected))
	}
	for at := range expected {
		if found[at] != expected[at] {
			t.Errorf("%+v instead of %+v", found[at], expected[at])
		}
	}
}

func TestSessionRemembersTheNewestPointWhateverIsForgotten(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	all, newest := newFrontier(), map[uint32]uint64{}
	for range 20_000 {
		log, logIndex := dice.IntN(1500), dice.Uint64N(10_000)
		group := uint32(log % 3)
		all.observe(strconv.Itoa(log), seenAt(group, logIndex))
		newest[group] = max(newest[group], logIndex)
		if dice.IntN(10) == 0 {
			delete(all.logs, strconv.Itoa(log))
		}
	}
	if len(all.logs) > maxSeenLogs {
		t.Errorf("%d logs are remembered", len(all.logs))
	}
	_, foreign := all.needs("unseen")
	for _, point := range foreign {
		if point.logIndex != newest[point.group] {
			t.Errorf("group %d: %d instead of %d", point.group, point.logIndex, newest[point.group])
		}
	}
	if len(foreign) != 3 {
		t.Errorf("%d groups", len(foreign))
	}
}

func TestSessionTokenHasTheLayoutOfTheRustSDK(t *testing.T) {
	all := newFrontier()
	all.observe("b", seen{1, 300, 7, Position{"xyz"}})
	all.observe("a", seen{1, 5, 6, Position{"xyw"}})
	all.reached("gone", seen{2, 9, 8, Position{"q"}})
	expected := []byte{
		2, 3,
		1 << 1, 0xac, 2, 7, 1, 'b', 0, 3, 'x', 'y', 'z',
		2<<1 | 1, 9, 8, 4, 'g', 'o', 'n', 'e', 0, 1, 'q',
		1 << 1, 5, 6, 1, 'a', 0, 3, 'x', 'y', 'w',
	}
	expected = binary.BigEndian.AppendUint32(expected, checksum(expected))
	if found, err := base64.RawURLEncoding.DecodeString(all.encode()); err != nil || !bytes.Equal(found, expected) {
		t.Errorf("%v\n%v %v", expected, found, err)
	}
}

func TestDamagedSessionTokensAreRefused(t *testing.T) {
	all := newFrontier()
	all.observe("a", seenAt(0, 5))
	all.observe("b", seenAt(0, 300))
	good := all.encode()
	for at := range good {
		for _, bad := range []string{good[:at], good[:at] + "_" + good[at+1:]} {
			if _, err := decodeFrontier(bad); err == nil && bad != good {
				t.Errorf("%q was accepted instead of %q", bad, good)
			}
		}
	}
}
