package quorate_test

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"quorate"
)

// Passes on HTTP/2 frames at 50 kB/s, and calls passed after each large one. Reports go between frames.
func throttle(from, to net.Conn, reports <-chan struct{}, passed func()) {
	defer from.Close()
	defer to.Close()
	frames := make(chan []byte, 4096)
	go func() {
		defer close(frames)
		for {
			header := make([]byte, 9)
			if _, err := io.ReadFull(from, header); err != nil {
				return
			}
			payload := make([]byte, int(header[0])<<16|int(header[1])<<8|int(header[2]))
			if _, err := io.ReadFull(from, payload); err != nil {
				return
			}
			frames <- append(header, payload...)
		}
	}()
	const piece = 1000
	for {
		var frame []byte
		select {
		case <-reports:
			frame = []byte{0, 0, 0, 0xf1, 0, 0, 0, 0, 0}
		case frame = <-frames:
		}
		isLarge := len(frame) > piece
		for ; len(frame) > piece; frame = frame[piece:] {
			if _, err := to.Write(frame[:piece]); err != nil {
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
		if _, err := to.Write(frame); err != nil || frame == nil {
			return
		}
		if isLarge {
			passed()
		}
	}
}

// A client behind a slow line, whose far end reports uploads as a node does.
func (c *fakeCluster) slowClient() *quorate.Client {
	options := c.options()
	options.Timeout = 25 * time.Second
	// Otherwise the large values would shrink to almost nothing.
	options.DisablePacking = true
	options.DialContext = func(ctx context.Context, address string) (net.Conn, error) {
		node, err := c.options().DialContext(ctx, address)
		if err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		reports := make(chan struct{}, 4096)
		go throttle(node, far, reports, func() {})
		go func() {
			// If the preface can't be copied, neither can the first frame.
			_, _ = io.CopyN(node, far, 24)
			throttle(far, node, nil, func() { reports <- struct{}{} })
		}()
		return near, nil
	}
	client, err := quorate.New(options)
	check(c.t, err)
	c.t.Cleanup(func() {
		_ = client.Close()
		// Lets the line drain.
		time.Sleep(time.Hour)
	})
	return client
}

// It needs 18 seconds on the slow line.
var largeValue = strings.Repeat("x", 900_000)

func TestSlowLineCarriesAppends(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		client := cluster.slowClient()
		options := quorate.AppendOptions{Producer: quorate.NewProducerID()}
		if _, err := client.AppendWith(t.Context(), "l", records(largeValue), options); err != nil {
			t.Errorf("a single call: %v", err)
		}
		if _, err := client.Append(t.Context(), "l", quorate.Text(largeValue)); err != nil {
			t.Errorf("a producer: %v", err)
		}
	})
}

func TestSlowLineCarriesReads(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		for range 2 {
			_, err := cluster.client().Append(t.Context(), "l", quorate.Text(largeValue))
			check(t, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
		defer cancel()
		if found := valuesOf(ctx, t, cluster.slowClient(), "l"); len(found) != 2 {
			t.Errorf("it read %d records", len(found))
		}
	})
}

func TestSlowLineDoesNotHideASilentLeader(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.onWrite = func(int) fault {
			cluster.onWrite = func(int) fault { return fine }
			cluster.moveLeader()
			return mute
		}
		began := time.Now()
		_, err := cluster.slowClient().Append(t.Context(), "l", quorate.Text(largeValue[:250_000]))
		check(t, err)
		// Two transfers of 5 seconds, and 3 seconds of silence.
		if took := time.Since(began).Round(time.Second); took != 13*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}
