package quorate

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"

	pb "quorate/internal/quoratev1"
)

const (
	// Largest answer that is accepted: much more than the largest batch, so that nodes may raise their limit.
	maxMessageBytes = 32 << 20
	// Flow-control windows of a stream and of a connection. Enough to use a link of 10 Gbit/s and 3 ms fully.
	streamWindowBytes     = 4 << 20
	connectionWindowBytes = 16 << 20
	// Most bytes of one read from a socket, or one write. With gRPC's 32 KiB, a full batch takes 16 system calls.
	socketBufferBytes = 256 << 10
	// A connection counts as broken if the node does not answer for this long: interval + timeout.
	keepAliveInterval = 10 * time.Second
	keepAliveTimeout  = 2 * time.Second
)

// One connection to each node, made when it is first needed.
type connections struct {
	security *security
	guard    *guard
	timeout  time.Duration
	dial     func(ctx context.Context, address string) (net.Conn, error)
	// See [Options.DisablePacking].
	disablePacking bool

	mu     sync.Mutex
	closed bool
	// Only grows, up to the number of nodes.
	open map[endpoint]*connection
}

type connection struct {
	channel *grpc.ClientConn
	stub    pb.LogServiceClient
	line    *line
	level   levelCheck
	// Why it could not be made. Also closes it.
	failure func() string
}

func newConnections(security *security, options Options) *connections {
	dial := options.DialContext
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return &connections{
		security:       security,
		timeout:        options.ConnectTimeout,
		dial:           dial,
		disablePacking: options.DisablePacking,
		open:           map[endpoint]*connection{},
	}
}

// The connection to a node, and the credentials for a call. Waits for the connection, so that a failure to connect
// can be told from a failure of the call: only the first proves that the request has not arrived.
//
// A node that is being salvaged, or has lost its majority, may refuse the check of its level and still serve reads. So
// only a write fails with that refusal, and any other call gets its own answer.
func (c *connections) reach(ctx context.Context, to endpoint, write bool) (*connection, shown, *Error) {
	shown, err := c.security.show(to)
	if err == nil {
		var node *connection
		if node, err = c.connect(ctx, to); err != nil {
			c.guard.balancer.missed(to)
		} else {
			shown.mark = c.guard.markFor(to)
			shown.wantsRedirects = !c.guard.balancer.needsForwarding()
			if err = node.checkLevel(ctx, to, shown); err == nil || err.fromNode && !write {
				return node, shown, nil
			}
		}
	}
	err = err.at(to)
	err.unreached = true
	return nil, shown, err
}

func (c *connections) connect(ctx context.Context, to endpoint) (*connection, *Error) {
	for {
		connection, err := c.to(to)
		if err != nil {
			return nil, err
		}
		state := connection.channel.GetState()
		switch state {
		case connectivity.Ready:
			return connection, nil
		case connectivity.Idle:
			connection.channel.Connect()
		case connectivity.TransientFailure, connectivity.Shutdown:
			// gRPC would pause longer and longer before it tries again. The client has pauses of its own, so the
			// next call gets a new connection.
			c.discard(to, connection)
			return nil, broken(EffectNone, "no connection: %s", connection.failure())
		}
		if !connection.channel.WaitForStateChange(ctx, state) {
			return nil, newError(ErrDeadline, "no connection in time")
		}
	}
}

func (c *connections) to(to endpoint) (*connection, *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, closedError()
	}
	if known, ok := c.open[to]; ok {
		return known, nil
	}
	line := &line{TransportCredentials: c.security.credentials(to)}
	packer := packer{disabled: c.disablePacking}
	observer := markObserver{c.guard, to}
	channel, err := grpc.NewClient("passthrough:///"+to.hostPort,
		grpc.WithTransportCredentials(line),
		grpc.WithContextDialer(c.dial),
		grpc.WithChainUnaryInterceptor(packer.intercept, observer.unary, interceptAttempt),
		grpc.WithStreamInterceptor(observer.stream),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: grpcbackoff.DefaultConfig, MinConnectTimeout: c.timeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepAliveInterval, Timeout: keepAliveTimeout}),
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connectionWindowBytes),
		grpc.WithReadBufferSize(socketBufferBytes),
		grpc.WithWriteBufferSize(socketBufferBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
	)
	if err != nil {
		return nil, newError(ErrInvalid, "%v", err)
	}
	stub := pb.NewLogServiceClient(channel)
	failure := sync.OnceValue(func() string {
		defer channel.Close()
		// A channel that has failed answers any call at once with the reason.
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := stub.DescribeLog(ctx, &pb.DescribeLogRequest{})
		return plainly(fromStatus(err, false, to).Message) + c.security.problem(to)
	})
	made := &connection{channel: channel, stub: stub, line: line, failure: failure}
	c.open[to] = made
	return made, nil
}

// The cause in gRPC's message about a failed connection, which is: connection error: desc = "transport: …".
func plainly(message string) string {
	if _, quoted, ok := strings.Cut(message, "desc = "); ok {
		if cause, err := strconv.Unquote(quoted); err == nil {
			return strings.TrimPrefix(cause, "transport: ")
		}
	}
	return message
}

func (c *connections) discard(to endpoint, failed *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[to] == failed {
		delete(c.open, to)
	}
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, open := range c.open {
		// The only error is that it is closed already.
		_ = open.channel.Close()
	}
	clear(c.open)
}
