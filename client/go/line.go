package quorate

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

const (
	frameHeaderBytes = 9
	// The type of the HTTP/2 frame in which a node reports that a slow upload advances (docs/adr/0029).
	reportFrame = 0xf1
	// A download is slow if half of such a period is spent waiting for the rest of a frame.
	linePeriod = 400 * time.Millisecond
)

// Transport credentials that watch the decrypted bytes from one node, to tell a slow line from a silent node.
type line struct {
	credentials.TransportCredentials
	// When a slow transfer last advanced, in either direction. Pings and prompt answers don't count.
	advanced atomic.Pointer[time.Time]
	// How often the channel has connected.
	handshakes atomic.Uint64
}

func (l *line) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := l.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	l.handshakes.Add(1)
	return &meteredConn{Conn: conn, line: l}, info, nil
}

type meteredConn struct {
	net.Conn
	line *line
	// The position in the current frame.
	header      [frameHeaderBytes]byte
	headerBytes int
	payloadLeft int
	// When the current period began, and how much of it was spent waiting.
	period time.Time
	waited time.Duration
}

func (m *meteredConn) Read(buffer []byte) (int, error) {
	var since time.Time
	if m.headerBytes > 0 || m.payloadLeft > 0 {
		since = time.Now()
	}
	count, err := m.Conn.Read(buffer)
	isSlow := count > 0 && !since.IsZero() && m.countWait(since)
	if m.scan(buffer[:count]) || isSlow {
		m.line.advanced.Store(new(time.Now()))
	}
	return count, err
}

// Returns true at the end of a period that was mostly spent waiting.
func (m *meteredConn) countWait(since time.Time) bool {
	if since.Sub(m.period) >= 2*linePeriod {
		m.period = since
		m.waited = 0
	}
	m.waited += time.Since(since)
	length := time.Since(m.period)
	if length < linePeriod {
		return false
	}
	m.period = time.Time{}
	return m.waited >= length/2
}

// Follows the boundaries of frames.
func (m *meteredConn) scan(bytes []byte) (hasReport bool) {
	for len(bytes) > 0 {
		skipped := min(m.payloadLeft, len(bytes))
		m.payloadLeft -= skipped
		copied := copy(m.header[m.headerBytes:], bytes[skipped:])
		m.headerBytes += copied
		bytes = bytes[skipped+copied:]
		if m.headerBytes == frameHeaderBytes {
			m.headerBytes = 0
			m.payloadLeft = int(m.header[0])<<16 | int(m.header[1])<<8 | int(m.header[2])
			hasReport = hasReport || m.header[3] == reportFrame
		}
	}
	return hasReport
}

// What is left of a timeout that counts from the last progress of a slow transfer with this node. 0 if nothing is.
func (c *Client) extension(to endpoint, timeout time.Duration) time.Duration {
	connections := c.siteOf(to).connections
	connections.mu.Lock()
	defer connections.mu.Unlock()
	if node, ok := connections.open[to]; ok {
		if at := node.line.advanced.Load(); at != nil {
			return max(timeout-time.Since(*at), 0)
		}
	}
	return 0
}
