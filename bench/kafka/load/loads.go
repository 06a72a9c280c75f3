package main

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// The most bytes of values that the pipelined producer leaves unacknowledged.
	windowBytes = 4 << 20
	// The pipelined producer times one record in this many.
	stride = 32
	// Records that the paced producer sends each millisecond.
	pace = 20
)

// Random values that begin with their sequence number.
type values struct {
	size, count int
}

// The memory of all values. It is much larger than the window, so a value is acknowledged long before it is reused.
var ring = sync.OnceValue(func() []byte { b := make([]byte, 64<<20); rand.Read(b); return b })

func (v *values) next() []byte {
	memory := ring()
	at := v.count * v.size % len(memory)
	value := memory[at : at+v.size : at+v.size]
	binary.BigEndian.PutUint64(value, uint64(v.count))
	v.count++
	return value
}

// A load appends until the limit, waits for all acknowledgements, and returns the latencies.
type load func(w writer, v *values, limit time.Duration) []time.Duration

func oneAtATime(w writer, v *values, limit time.Duration) (latencies []time.Duration) {
	for began := time.Now(); time.Since(began) < limit; {
		sent := time.Now()
		w.call(v.next())
		latencies = append(latencies, time.Since(sent))
	}
	return latencies
}

// Both clients acknowledge in order and from one goroutine, so the latencies need no lock.
func pipelined(w writer, v *values, limit time.Duration) (latencies []time.Duration) {
	window := make(chan struct{}, windowBytes/v.size/stride)
	var open sync.WaitGroup
	for began := time.Now(); time.Since(began) < limit; {
		window <- struct{}{}
		for range stride - 1 {
			w.send(v.next(), nil)
		}
		sent := time.Now()
		open.Add(1)
		w.send(v.next(), func() { latencies = append(latencies, time.Since(sent)); <-window; open.Done() })
	}
	open.Wait()
	return latencies
}

// A fixed rate. Latency counts from when a record was due, so a stall is charged to every record that it delays.
func paced(w writer, v *values, limit time.Duration) (latencies []time.Duration) {
	var open sync.WaitGroup
	began := time.Now()
	for due := began; due.Sub(began) < limit; due = due.Add(time.Millisecond) {
		time.Sleep(time.Until(due))
		for range pace - 1 {
			w.send(v.next(), nil)
		}
		open.Add(1)
		w.send(v.next(), func() { latencies = append(latencies, time.Since(due)); open.Done() })
	}
	open.Wait()
	return latencies
}

// Reads the whole log, and fails unless every record is there once and in order.
func readBack(s system, log string, v *values) {
	seen := 0
	s.read(log, v.count, func(value []byte) {
		if len(value) != v.size || binary.BigEndian.Uint64(value) != uint64(seen) {
			check(fmt.Errorf("record %d of %s is wrong", seen, log))
		}
		seen++
	})
	if seen != v.count {
		check(fmt.Errorf("%s has %d records instead of %d", log, seen, v.count))
	}
}

func percentileMS(latencies []time.Duration, part float64) float64 {
	slices.Sort(latencies)
	return latencies[int(part*float64(len(latencies)-1))].Seconds() * 1e3
}
