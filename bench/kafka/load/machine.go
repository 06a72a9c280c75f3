package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"versus/report"
)

func number(text string) float64 { return must(strconv.ParseFloat(text, 64)) }

// Parses the stat file of a process or thread: its processor time in seconds, and its name.
func cpuOf(stat []byte) (float64, string) {
	name, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	return (number(fields[11]) + number(fields[12])) / 100, name
}

func cpu(pids ...string) (seconds float64) {
	for _, pid := range pids {
		used, _ := cpuOf(must(os.ReadFile("/proc/" + pid + "/stat")))
		seconds += used
	}
	return seconds
}

// Processor seconds of Java's compiler threads. On two cores, these threads never exit. With more cores, Java adds and
// removes some, and the time of those that have exited is not counted.
func compiling(pids []string) (seconds float64) {
	for _, pid := range pids {
		for _, path := range must(filepath.Glob("/proc/" + pid + "/task/*/stat")) {
			// A thread may have exited since the directory was listed.
			if stat, err := os.ReadFile(path); err == nil && len(stat) > 0 {
				if used, name := cpuOf(stat); strings.Contains(name, "CompilerThre") {
					seconds += used
				}
			}
		}
	}
	return seconds
}

// Processor seconds of the whole machine, without interrupts, which the loads cause themselves.
func machineCPU() float64 {
	f := strings.Fields(string(must(os.ReadFile("/proc/stat"))))
	return (number(f[1]) + number(f[2]) + number(f[3])) / 100
}

// The value of a "name: value" line in a file of /proc, or "" if there is none.
func field(path, name string) string {
	for line := range strings.Lines(string(must(os.ReadFile(path)))) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func mib(path, name string) float64 {
	return number(strings.TrimSuffix(field(path, name), " kB")) / 1024
}

// The resident memory of processes: VmRSS is the current size, VmHWM the peak.
func resident(pids []string, name string) (r report.Resident) {
	for _, pid := range pids {
		size := mib("/proc/"+pid+"/status", name)
		r.AllMiB, r.LargestMiB = r.AllMiB+size, max(r.LargestMiB, size)
	}
	return r
}

func thisMachine() report.Machine {
	return report.Machine{
		Processor:   cmp.Or(field("/proc/cpuinfo", "model name"), runtime.GOARCH),
		Cores:       runtime.NumCPU(),
		MemoryGiB:   mib("/proc/meminfo", "MemTotal") / 1024,
		Kernel:      strings.TrimSpace(string(must(os.ReadFile("/proc/sys/kernel/osrelease")))),
		LoadAverage: number(strings.Fields(string(must(os.ReadFile("/proc/loadavg"))))[2]),
	}
}

// Syncs the file system, and returns the bytes that all processes have written to its device so far.
func flushed(dir string) float64 {
	file := must(os.Open(dir))
	defer file.Close()
	check(unix.Syncfs(int(file.Fd())))
	var stat unix.Stat_t
	check(unix.Stat(dir, &stat))
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		check(fmt.Errorf("%s is not on a disk: %w", dir, err))
	}
	return number(strings.Fields(string(counters))[6]) * 512
}

// Waits up to two seconds for the servers to finish their background work.
func settle(pids []string) { settleWithin([][]string{pids}, 200*time.Millisecond, 2*time.Second) }

// Waits until the servers of each system have used at most a fifth of a core for an interval, and reports whether they
// have. The limit applies to each system, because an idle one still scrubs its data and sends heartbeats.
func settleWithin(systems [][]string, interval, timeout time.Duration) bool {
	for range timeout / interval {
		before := make([]float64, len(systems))
		for n, pids := range systems {
			before[n] = cpu(pids...)
		}
		time.Sleep(interval)
		busiest := 0.0
		for n, pids := range systems {
			busiest = max(busiest, cpu(pids...)-before[n])
		}
		if busiest <= interval.Seconds()/5 {
			return true
		}
	}
	return false
}
