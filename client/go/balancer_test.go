package quorate_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"quorate"
)

func TestRealNodesServeAClientThatReachesOnlyAFollower(t *testing.T) {
	cluster := startNodes(t)
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	linearizable := quorate.Consistency{Level: quorate.Linearizable}
	direct := cluster.client()
	_, err := direct.CreateLog(ctx, "l", quorate.CreateOptions{IfAbsent: true})
	check(t, err)
	_, header, err := direct.DescribeLog(ctx, "l", linearizable)
	check(t, err)
	leader := header.Leader.NodeID
	entrance := cluster.endpoints[leader%3]

	var reachesAll atomic.Bool
	client, err := quorate.New(quorate.Options{
		Endpoints: []string{entrance},
		DialContext: func(ctx context.Context, address string) (net.Conn, error) {
			if !strings.HasSuffix(entrance, address) && !reachesAll.Load() {
				return nil, errors.New("no route")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
	})
	check(t, err)
	defer func() { check(t, client.Close()) }()
	for offset := range uint64(3) {
		appended, err := client.Append(ctx, "l", quorate.Text("x"))
		check(t, err)
		if appended.FirstOffset != offset {
			t.Fatalf("record %d has the offset %d", offset, appended.FirstOffset)
		}
	}
	servedBy := func() uint64 {
		_, err := client.CreateLog(ctx, "l", quorate.CreateOptions{IfAbsent: true})
		check(t, err)
		_, header, err := client.DescribeLog(ctx, "l", linearizable)
		check(t, err)
		return header.ServedBy
	}
	if servedBy() == leader {
		t.Fatal("the client has reached the leader")
	}

	reachesAll.Store(true)
	for servedBy() != leader {
		time.Sleep(50 * time.Millisecond)
	}
}
