package quorate_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// These are the blocks of local/src/ports.rs, so that tests in all languages can run at the same time. A UDP
// socket on the first port of a block reserves that block.
const (
	firstPort     = 12_000
	portsPerBlock = 32
	portBlocks    = 600
)

// Reserves consecutive ports on loopback until the test ends, and returns the first.
func reservePorts(t testing.TB, count int) int {
	t.Helper()
	for _, block := range rand.Perm(portBlocks - count/portsPerBlock) {
		first := firstPort + block*portsPerBlock
		locks, err := lockPorts(first, count)
		release := func() {
			for _, lock := range locks {
				check(t, lock.Close())
			}
		}
		if err == nil {
			t.Cleanup(release)
			return first
		}
		release()
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatal(err)
		}
	}
	t.Fatalf("no %d consecutive ports are free", count)
	return 0
}

// Returns the locks that it took, even with an error.
func lockPorts(first, count int) (locks []net.PacketConn, err error) {
	for offset := range count {
		address := fmt.Sprint("127.0.0.1:", first+offset)
		if offset%portsPerBlock == 0 {
			lock, err := net.ListenPacket("udp", address)
			if err != nil {
				return locks, err
			}
			locks = append(locks, lock)
		}
		probe, err := net.Listen("tcp", address)
		if err != nil {
			return locks, err
		}
		if err := probe.Close(); err != nil {
			return locks, err
		}
	}
	return locks, nil
}
