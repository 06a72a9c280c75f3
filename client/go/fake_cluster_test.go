package quorate_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"quorate"
	pb "quorate/internal/quoratev1"
	"quorate/quorateadminv1"
)

// Three nodes that share one state, and a script of their faults. Run everything within [synctest.Test]: time passes
// only when nothing else can happen, and the test fails if a goroutine is left.

// What goes wrong with one write that reaches the leader.
type fault int

const (
	fine fault = iota
	// The stream breaks before the append is applied.
	cutBefore
	// The same, and this append and those after it on the stream are applied some appends later.
	late
	// It is applied, then the stream breaks.
	cutAfter
	// It is refused without effect.
	busy
	// The node has lost its leadership, and nothing happened.
	moved
	// The node has lost its leadership, and reports an unknown effect. It was applied, or not.
	deposedAfter
	deposedBefore
	// It is applied, but there are no more answers.
	mute
	// The stream ends with OK and without an answer. It was applied, or not.
	endsAfter
	endsBefore
	// The node is stopping: it ends the stream with SHUTTING_DOWN and applies nothing more.
	stopping
	// The node can't read the request and ends the stream.
	cannotRead
	// It is refused until the log's mirror has caught up.
	mirrorBehind
)

// What goes wrong with one message of a read or a tail.
type readFault int

const (
	// The stream breaks instead.
	cut readFault = iota + 1
	// The stream ends without an error instead.
	endEarly
	// One byte is damaged.
	damage
	// It is sent twice.
	repeat
	// A batch is left out.
	skip
)

type fakeCluster struct {
	t         *testing.T
	addresses [3]string
	// For clients in the same bubble.
	listeners [3]*bufconn.Listener
	servers   [3]*grpc.Server

	mu    sync.Mutex
	state fakeState
	// Closed and replaced with every change.
	changed chan struct{}
	// Index of the leader. -1: there is none.
	leader int
	down   [3]bool
	// Writes that reached the leader, and the script of their faults.
	writes  int
	onWrite func(write int) fault
	// Messages of reads and tails, and the script of their faults.
	messages int
	onRead   func(message int) readFault
	// RPCs of each node, without the checks of its level while it is up.
	calls [3]int
	// Appends that arrive later, and when.
	late map[int][]*pb.AppendPart
	// The highest number of requests that were unanswered on one stream.
	mostUnanswered int
	// Number of open append streams, now and at most.
	streams, mostStreams int
	// Appends wait until this is closed. nil: they don't.
	held chan struct{}
	// How long each node takes for a DescribeLog, and the age that it can prove.
	delay, age [3]time.Duration
	// Where each node is.
	zone [3]string
	// Which nodes are out of use.
	drained [3]bool
	// The positions that the last read required.
	lastAtLeast [][]byte
	// Number of acknowledgements that arrived.
	acknowledgements int
	// The level that the last append asked for.
	lastAck pb.Ack
	// Callers may append and nothing else.
	appendOnly bool
	// What calls have to show. Empty: nothing.
	token string
	// The nodes can't get the latest rules, so their refusal of a token is not final.
	outdatedRules bool
	// The log of group 2, and the nodes that can't reach that group.
	remoteLog string
	cutOff    [3]bool
	// What WhoAmI reports or fails with, how long it takes, and how often it was called.
	formatLevel  uint32
	levelRefusal error
	levelDelay   time.Duration
	levelChecks  int
}

// A cluster whose first node leads, and which has a log "l".
func newCluster() *fakeCluster {
	cluster := &fakeCluster{changed: make(chan struct{}), late: map[int][]*pb.AppendPart{}}
	cluster.formatLevel = quorate.RequiredLevel
	cluster.state = fakeState{logs: map[string]*fakeLog{}, term: 1}
	cluster.state.create("l")
	return cluster
}

// Runs a test with a cluster.
func withCluster(t *testing.T, test func(t *testing.T, cluster *fakeCluster), options ...grpc.ServerOption) {
	t.Helper()
	// All timers of a bubble share one context of the race detector, which crashes or hangs if two threads use it at
	// once (golang/go#78156). It finds races between goroutines on one thread too.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		cluster := newCluster()
		cluster.t = t
		for at := range cluster.listeners {
			cluster.listeners[at] = bufconn.Listen(1 << 20)
			cluster.addresses[at] = address(at)
			cluster.serve(at, cluster.listeners[at], options...)
		}
		// After the clients, which are closed at the end of the test, too.
		t.Cleanup(cluster.stop)
		test(t, cluster)
	})
}

func (c *fakeCluster) serve(at int, listener net.Listener, options ...grpc.ServerOption) {
	server := grpc.NewServer(append(options, grpc.MaxRecvMsgSize(16<<20),
		// As real nodes, which don't mind.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}))...)
	node := &fakeNode{cluster: c, at: at}
	pb.RegisterLogServiceServer(server, node)
	quorateadminv1.RegisterAdminServiceServer(server, node)
	c.servers[at] = server
	// It returns when the server is stopped.
	go func() { _ = server.Serve(listener) }()
}

func (c *fakeCluster) stop() {
	for _, server := range c.servers {
		server.Stop()
	}
}

func address(at int) string { return fmt.Sprintf("127.0.0.1:%d", at+1) }

func (c *fakeCluster) options() quorate.Options {
	return quorate.Options{
		Endpoints: []string{address(0), address(1), address(2)},
		DialContext: func(ctx context.Context, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			at, err := strconv.Atoi(port)
			if err != nil || at < 1 || at > 3 {
				return nil, fmt.Errorf("%s: nobody listens there", address)
			}
			return c.listeners[at-1].DialContext(ctx)
		},
	}
}

// A client that is closed at the end of the test.
func (c *fakeCluster) client() *quorate.Client {
	c.t.Helper()
	client, err := quorate.New(c.options())
	check(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Calls do with the lock held, and wakes whoever waits for a change.
func (c *fakeCluster) locked(do func()) {
	c.mu.Lock()
	defer c.unlock()
	do()
}

func (c *fakeCluster) unlock() {
	close(c.changed)
	c.changed = make(chan struct{})
	c.mu.Unlock()
}

func (c *fakeCluster) values() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.logs["l"].values()
}

// Number of RPCs of each node. A client's probes can add to them at any time.
func (c *fakeCluster) callCounts() [3]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls
}

// Number of producers that log "l" remembers.
func (c *fakeCluster) producers() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.state.logs["l"].producers)
}

func (c *fakeCluster) forgetProducers() {
	c.locked(func() { clear(c.state.logs["l"].producers) })
}

// Appends records to log "l". The value of each is its offset.
func (c *fakeCluster) fill(records, perBatch int) {
	c.locked(func() {
		for records > 0 {
			next := int(c.state.logs["l"].next)
			batch := []quorate.Record{}
			for n := range min(records, perBatch) {
				batch = append(batch, quorate.Text(strconv.Itoa(next+n)))
			}
			records -= len(batch)
			if _, err := c.state.append(plainPart("l", batch...)); err != nil {
				panic(err)
			}
		}
	})
}

func (c *fakeCluster) moveLeader() {
	c.state.term++
	for n := 1; n <= 3; n++ {
		if next := (c.leader + n) % 3; !c.down[next] {
			c.leader = next
			return
		}
	}
}

func (c *fakeCluster) hint() *pb.LeaderHint {
	if c.leader < 0 {
		return nil
	}
	return &pb.LeaderHint{
		NodeId: uint64(c.leader + 1),
		// Clients that dial with gRPC use HostPort.
		Address:  "http://unused.invalid:1",
		HostPort: c.addresses[c.leader],
		Term:     c.state.term,
	}
}

func (c *fakeCluster) notLeader(effect pb.Effect) *pb.ErrorDetail {
	detail := refusal(pb.ErrorKind_ERROR_KIND_NOT_LEADER)
	detail.Leader, detail.Effect = c.hint(), effect
	return detail
}

// The status of a refused call, as real nodes send it.
func statusOf(detail *pb.ErrorDetail) error {
	code := manual()[int(detail.Kind)].code
	if detail.Effect == pb.Effect_EFFECT_UNKNOWN && code == codes.Unavailable {
		code = codes.Aborted
	}
	described, err := status.New(code, detail.Message).WithDetails(detail)
	if err != nil {
		panic(err)
	}
	return described.Err()
}

// Faults of every kind at random places, late deliveries included.
func randomFaults(seed uint64) func(int) fault {
	dice := rand.New(rand.NewPCG(seed, 0))
	all := []fault{
		cutBefore, late, late, cutAfter, busy, moved, deposedAfter, deposedBefore, endsAfter, endsBefore, stopping,
	}
	return func(int) fault {
		if dice.Float64() > 0.15 {
			return fine
		}
		return all[dice.IntN(len(all))]
	}
}

func numbered(count int) []string {
	all := make([]string, count)
	for n := range all {
		all[n] = strconv.Itoa(n)
	}
	return all
}
