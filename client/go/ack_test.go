package quorate_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate"
	pb "quorate/internal/quoratev1"
)

func TestEveryAppendCanAskForMoreCopies(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.client()
		expect := func(level pb.Ack) {
			t.Helper()
			cluster.locked(func() {
				if cluster.lastAck != level {
					t.Errorf("%v instead of %v", cluster.lastAck, level)
				}
			})
		}
		_, err := client.AppendWith(t.Context(), "l", records("a"), quorate.AppendOptions{})
		check(t, err)
		expect(pb.Ack_ACK_QUORUM)
		_, err = client.AppendWith(t.Context(), "l", records("a"), quorate.AppendOptions{Ack: quorate.AckAllApplied})
		check(t, err)
		expect(pb.Ack_ACK_ALL_APPLIED)
		all := quorate.AppendOptions{Ack: quorate.AckAll}
		_, err = client.AppendMulti(t.Context(), quorate.AppendPart{Log: "l", Records: records("a"), Options: all},
			quorate.AppendPart{Log: "l", Records: records("b")})
		check(t, err)
		expect(pb.Ack_ACK_ALL)
		producer := openProducer(t, client, quorate.ProducerOptions{Ack: quorate.AckAllApplied})
		_, err = submit(t, producer, "c").Wait(t.Context())
		check(t, err)
		expect(pb.Ack_ACK_ALL_APPLIED)
	})
}

func checkProducerReceipts(t *testing.T, client *quorate.Client) {
	_, err := client.CreateLog(t.Context(), "receipts", quorate.CreateOptions{})
	check(t, err)
	for receipts, expected := range map[bool][]uint64{true: {1, 2, 3}, false: nil} {
		options := quorate.ProducerOptions{Ack: quorate.AckAll, Receipts: receipts}
		producer, err := client.NewProducer(t.Context(), "receipts", options)
		check(t, err)
		tickets := []*quorate.Ticket{submit(t, producer, "a"), submit(t, producer, "b")}
		check(t, producer.Close(t.Context()))
		for _, ticket := range tickets {
			if receipt := ticket.Receipt(); !slices.Equal(receipt.DurableOn, expected) {
				t.Errorf("with Receipts %v: %+v", receipts, receipt)
			}
		}
	}
}

func checkAcks(t *testing.T, cluster *realCluster, client *quorate.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := client.CreateLog(ctx, "copies", quorate.CreateOptions{})
	check(t, err)
	applied := quorate.AppendOptions{Ack: quorate.AckAllApplied}
	_, receipt, err := client.AppendWithReceipt(ctx, "copies", records("a"), applied)
	check(t, err)
	if !slices.Equal(receipt.DurableOn, []uint64{1, 2, 3}) {
		t.Errorf("%+v", receipt)
	}
	// Now any read anywhere finds it.
	for at := range cluster.endpoints {
		alone, err := quorate.New(quorate.Options{Endpoints: cluster.endpoints[at : at+1], Route: quorate.RouteAny})
		check(t, err)
		defer alone.Close()
		info, _, err := alone.DescribeLog(ctx, "copies", quorate.Consistency{Level: quorate.Eventual})
		check(t, err)
		if info.NextOffset != 1 {
			t.Errorf("node %d: %+v", at+1, info)
		}
	}

	_, header, err := client.DescribeLog(ctx, "copies", quorate.Consistency{Level: quorate.Linearizable})
	check(t, err)
	gone := int(header.Leader.NodeID) % 3
	cluster.end(gone, os.Kill)
	// Longer than an attempt that may be repeated.
	short, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	began := time.Now()
	_, err = client.AppendWith(short, "copies", records("b"), quorate.AppendOptions{Ack: quorate.AckAll})
	failure := expectFailure(t, err, quorate.ErrDeadline, quorate.EffectApplied)
	if missing := string(rune('1' + gone)); !strings.HasSuffix(failure.Message, "on node "+missing) {
		t.Errorf("node %s is gone: %v", missing, err)
	}
	if took := time.Since(began); took < 3500*time.Millisecond {
		t.Errorf("it waited only %v", took)
	}
	options := quorate.ProducerOptions{Ack: quorate.AckAll, DeliveryTimeout: 4 * time.Second}
	producer, err := client.NewProducer(ctx, "copies", options)
	check(t, err)
	_, err = submit(t, producer, "c").Wait(ctx)
	if late := expectFailure(t, err, quorate.ErrDeadline, quorate.EffectApplied); late.Message != failure.Message {
		t.Errorf("a producer names no node: %v", err)
	}
	_, receipt, err = client.AppendMultiWithReceipt(ctx, quorate.AppendPart{Log: "copies", Records: records("d")})
	check(t, err)
	if len(receipt.DurableOn) != 2 || slices.Contains(receipt.DurableOn, uint64(gone+1)) {
		t.Errorf("node %d is gone: %+v", gone+1, receipt)
	}
	if found := valuesOf(ctx, t, client, "copies"); strings.Join(found, "") != "abcd" {
		t.Errorf("%q", found)
	}
}
