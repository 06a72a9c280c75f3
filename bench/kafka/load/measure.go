package main

import (
	"fmt"
	"os"
	"slices"
	"time"

	"versus/report"
)

// A system in one mode, and the processes of its servers.
type contender struct {
	name string
	system
	pids []string
}

type workload struct {
	name string
	run  load
	size int
	// The name under which reading the records back is reported. If it is empty, they are only checked.
	read string
}

var workloads = []workload{
	{report.OneCaller, oneAtATime, 128, ""},
	{report.PipelinedSmall, pipelined, 128, report.ReadSmall},
	{report.PipelinedLarge, pipelined, 1024, report.ReadLarge},
	{report.Paced, paced, 1024, ""},
}

var pipelinedWorkloads = slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return w.read == "" })

// Runs `work`, which returns its number of records, and takes the figures that all measurements have.
func observe(pids []string, work func() int) report.Figures {
	jit, server, client, all := compiling(pids), cpu(pids...), cpu("self"), machineCPU()
	began := time.Now()
	records := float64(work())
	seconds := time.Since(began).Seconds()
	all, client, server = machineCPU()-all, cpu("self")-client, cpu(pids...)-server
	memory := resident(pids, "VmRSS")
	return report.Figures{
		report.Records:     records / seconds,
		report.ServerCPU:   server / records * 1e6,
		report.ClientCPU:   client / records * 1e6,
		report.AllNodes:    memory.AllMiB,
		report.LargestNode: memory.LargestMiB,
		report.JITCores:    (compiling(pids) - jit) / seconds,
		report.OtherCores:  max(0, all-server-client) / seconds,
	}
}

// The same for records of one size.
func (c contender) observe(size int, work func() int) report.Figures {
	figures := observe(c.pids, work)
	figures[report.Megabytes] = figures[report.Records] * float64(size) / 1e6
	return figures
}

// The number of logs so far, which makes their names unique.
var logs int

// Runs one workload on a new log: a lead-in that is not timed, the timed appends, and the read.
func (c contender) measure(round int, w workload, limit time.Duration, servers []string) []report.Measurement {
	logs++
	log, v := fmt.Sprint("versus-", logs), &values{size: w.size}
	writer := c.create(log)
	writer.call(v.next())
	settle(servers)
	disk := flushed(*dir)
	w.run(writer, v, limit/4)
	var latencies []time.Duration
	figures := c.observe(w.size, func() int {
		before := v.count
		latencies = w.run(writer, v, limit)
		return v.count - before
	})
	writer.close()
	figures[report.P50], figures[report.P99] = percentileMS(latencies, 0.5), percentileMS(latencies, 0.99)
	settle(servers)
	figures[report.Disk] = (flushed(*dir) - disk) / float64(v.count*w.size)
	found := []report.Measurement{{Round: round, Load: w.name, System: c.name, Figures: figures}}
	figures = c.observe(w.size, func() int { readBack(c, log, v); return v.count })
	if w.read != "" {
		found = append(found, report.Measurement{Round: round, Load: w.read, System: c.name, Figures: figures})
	}
	c.remove(log)
	return found
}

// Runs one workload on a new log without measuring it.
func (c contender) exercise(w workload, limit time.Duration) {
	logs++
	log, v := fmt.Sprint("warm-", logs), &values{size: w.size}
	writer := c.create(log)
	writer.call(v.next())
	w.run(writer, v, limit)
	writer.close()
	readBack(c, log, v)
	c.remove(log)
}

// Warms up the modes of one system in turns, for at least one pass, and returns how long that took. Java compiles a
// method after many calls, so most of a pass consists of small requests. The warm-up takes its whole time, because
// compilers that are idle for a while may still have work ahead.
func warm(length time.Duration, contenders ...contender) time.Duration {
	began, pids := time.Now(), contenders[0].pids
	for pass := 0; pass == 0 || time.Since(began) < length; pass++ {
		c, since, jit := contenders[pass%len(contenders)], time.Now(), compiling(pids)
		for n, w := range workloads {
			c.exercise(w, []time.Duration{3 * *duration, *duration / 8, *duration / 8, *duration / 2}[n])
		}
		cores := (compiling(pids) - jit) / time.Since(since).Seconds()
		fmt.Fprintf(os.Stderr, "  warm-up of %s: %.0f s, JIT %.2f cores\n", c.name, time.Since(began).Seconds(), cores)
	}
	return time.Since(began)
}
