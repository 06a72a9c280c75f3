package quorate_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate"
)

// Where addresses lead from a client's machine.
type resolver struct {
	mu      sync.Mutex
	targets map[string]string
	open    []net.Conn
}

// Makes the addresses lead to these targets, and breaks all connections.
func (r *resolver) point(addresses, targets []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for at, address := range addresses {
		r.targets[address] = targets[at]
	}
	for _, connection := range r.open {
		// The only error is that it is closed already.
		_ = connection.Close()
	}
}

func (r *resolver) dial(ctx context.Context, address string) (net.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	connection, err := new(net.Dialer).DialContext(ctx, "tcp", r.targets[address])
	if err == nil {
		r.open = append(r.open, connection)
	}
	return connection, err
}

func TestClientStaysInItsClusterUntilThatIsReplaced(t *testing.T) {
	ours := startDev(t)
	other := startDev(t)
	for _, cluster := range []*realCluster{ours, other} {
		for at, address := range cluster.endpoints {
			cluster.endpoints[at] = strings.TrimPrefix(address, "http://")
		}
		cluster.quorate("log", "create", "orders", "--endpoints", strings.Join(cluster.endpoints, ","))
	}
	records := func(cluster *realCluster) string {
		return cluster.quorate("read", "orders", "--consistency", "linearizable",
			"--endpoints", strings.Join(cluster.endpoints, ","))
	}
	// The addresses that our nodes advertise lead to the other cluster.
	direct := []string{"one.test:1", "two.test:1", "three.test:1"}
	names := &resolver{targets: map[string]string{}}
	names.point(slices.Concat(direct, ours.endpoints, other.endpoints),
		slices.Concat(ours.endpoints, other.endpoints, other.endpoints))
	connect := func(timeout time.Duration, endpoints ...string) *quorate.Client {
		client, err := quorate.New(quorate.Options{Endpoints: endpoints, Timeout: timeout, DialContext: names.dial})
		check(t, err)
		t.Cleanup(func() { _ = client.Close() })
		return client
	}
	write := func(client *quorate.Client, value string) error {
		_, err := client.Append(t.Context(), "orders", quorate.Record{Value: []byte(value)})
		return err
	}

	// Whichever node leads, two of these clients begin at a follower.
	for at := range direct {
		check(t, write(connect(time.Minute, slices.Concat(direct[at:], direct[:at])...), "ours"))
	}
	if strings.Count(records(ours), "ours") != 3 || records(other) != "" {
		t.Fatalf("our cluster has %q, and the other %q", records(ours), records(other))
	}

	// A client that knows only a follower can't reach the leader, and says why.
	for attempt := 0; ; attempt++ {
		_, err := connect(time.Second, direct[attempt%3]).Fence(t.Context(), "absent", quorate.FenceOptions{})
		var refusal *quorate.Error
		if errors.As(err, &refusal) && refusal.Effect == quorate.EffectNone &&
			strings.Contains(refusal.Message, "leads to another cluster") {
			break
		}
		if attempt == 30 {
			t.Fatal(err)
		}
	}

	client := connect(time.Minute, direct...)
	_, err := client.Fence(t.Context(), "orders", quorate.FenceOptions{})
	check(t, err)
	names.point(direct, other.endpoints)
	check(t, write(client, "replaced"))
	if !strings.Contains(records(other), "replaced") {
		t.Errorf("the new cluster has %q", records(other))
	}
}
