package report

import (
	"fmt"
	"strings"
	"time"
)

// A measurement is unreliable if Java's compilers or other programs used more cores than this.
const noiseLimit = 0.2

// FullWarmUp is how long Kafka needs on two cores to reach its speed.
const FullWarmUp = 7 * time.Minute

// The rows of the summary, except the last one, which is about memory.
var headlines = []struct {
	title, load string
	figure      Figure
	better      string
}{
	{"pipelined, 128 B, records/s", PipelinedSmall, Records, "higher"},
	{"pipelined, 1 KiB, MB/s", PipelinedLarge, Megabytes, "higher"},
	{"disk bytes per byte, three replicas, 1 KiB", PipelinedLarge, Disk, "lower"},
	{"reading back, 128 B, MB/s", ReadSmall, Megabytes, "higher"},
	{"reading back, 1 KiB, MB/s", ReadLarge, Megabytes, "higher"},
	{"server processor time per record read, 1 KiB, µs", ReadLarge, ServerCPU, "lower"},
	{"one caller, p50, ms", OneCaller, P50, "lower"},
	{"paced at 20 MB/s, p99, ms", Paced, P99, "lower"},
}

const method = `
| | acknowledged means |
|---|---|
| Quorate | synced to disk by two of three nodes |
| Quorate, ack all | synced to disk by all three nodes |
| Kafka, default | in the page cache of all three in-sync replicas, but not synced |
| Kafka, sync | synced to disk by all three in-sync replicas (flush.messages=1) |

- Each load uses a new log, or a new topic with one partition.
- One Go program drives both systems, with Quorate's Go client and with franz-go. The producers are idempotent and use their default batch sizes, without linger or compression.
- Values are random bytes. Every record is read back, and its size and sequence number are checked.
- Disk bytes are counted at the device after a sync, for all three replicas. Data that a server writes later is not included.
- Resident memory does not include the page cache. In the table of a load, it is sampled when the load ends.
- "JIT cores" is what Java's compilers used. "Other cores" is what everything else used, including the idle system.
- If a paced load stays below its rate, its latencies show overload.
`

func (r *Results) markdown() string {
	var page strings.Builder
	fmt.Fprintf(&page, "# Quorate and Kafka, %s\n", r.Date)
	r.summary(&page)
	r.setup(&page, "Three servers of each system", method)
	for _, load := range loads {
		r.table(&page, load, systems)
	}
	r.memory(&page)
	return page.String()
}

func row(page *strings.Builder, cells ...string) {
	fmt.Fprintf(page, "| %s |\n", strings.Join(cells, " | "))
}

// Begins a table with a column of names, and these columns of figures.
func header(page *strings.Builder, titles ...string) {
	fmt.Fprintf(page, "\n| | %s |\n|---|%s\n", strings.Join(titles, " | "), strings.Repeat("--:|", len(titles)))
}

func (r *Results) summary(page *strings.Builder) {
	header(page, Quorate, KafkaDefault, KafkaSync, "Quorate ÷ default", "better")
	for _, h := range headlines {
		ours, theirs := r.median(h.load, Quorate, h.figure), r.median(h.load, KafkaDefault, h.figure)
		synced := r.median(h.load, KafkaSync, h.figure)
		row(page, h.title, short(ours), short(theirs), short(synced), ratio(ours, theirs), h.better)
	}
	ours, theirs := r.Quorate.Peak.LargestMiB, r.Kafka.Peak.LargestMiB
	row(page, "peak resident memory of the largest node, MiB", short(ours), short(theirs), "–", ratio(ours, theirs), "lower")
	fmt.Fprintf(page, "\nBuild profile `%s`, %s, %g s per measurement. ", r.Profile, r.rounds(), r.DurationS)
	page.WriteString("Both modes of Kafka run on the same brokers, so they share one memory peak.\n")
	r.caveats(page)
	page.WriteString("\n![Appends, reads and latency of Quorate and Kafka](kafka.svg)\n")
}

func (r *Results) caveats(page *strings.Builder) {
	if r.Kafka.Version != "" && r.Kafka.WarmUpS < FullWarmUp.Seconds() {
		fmt.Fprintf(page, "\n**These figures may understate Kafka.** It warmed up for %.0f s, ", r.Kafka.WarmUpS)
		fmt.Fprintf(page, "and can need %.0f s on two cores to reach its speed.\n", FullWarmUp.Seconds())
	}
	noisy := 0
	for _, m := range r.Measurements {
		if max(m.Figures[JITCores], m.Figures[OtherCores]) > noiseLimit {
			noisy++
		}
	}
	fmt.Fprintf(page, "\nA measurement is unreliable if Java's compilers or other programs used more than %g cores. ", noiseLimit)
	fmt.Fprintf(page, "That applies to %d of %d.\n", noisy, len(r.Measurements))
}

func (r *Results) setup(page *strings.Builder, servers, method string) {
	m := r.Machine
	fmt.Fprintf(page, "\n## Setup\n\n%s and the load generator share one machine: ", servers)
	fmt.Fprintf(page, "%s, %d cores, %.0f GiB, Linux %s. ", m.Processor, m.Cores, m.MemoryGiB, m.Kernel)
	fmt.Fprintf(page, "The 15-minute load average before the run was %.1f.\n\nCommand: `%s`\n", m.LoadAverage, r.Command)
	page.WriteString("\n| | version | settings | ready after | warm-up |\n|---|---|---|--:|--:|\n")
	cluster := func(name string, c Cluster) {
		if c.Version != "" {
			row(page, name, c.Version, c.Settings, fmt.Sprintf("%d s", c.StartS), fmt.Sprintf("%.0f s", c.WarmUpS))
		}
	}
	cluster("Quorate", r.Quorate)
	cluster(Baseline, r.Baseline)
	cluster("Kafka", r.Kafka)
	page.WriteString(method)
	if r.Rounds > 1 {
		page.WriteString("- The figures are medians. The lowest and the highest round are in parentheses.\n")
	}
}

func (r *Results) table(page *strings.Builder, load string, systems []string) {
	fmt.Fprintf(page, "\n## %s\n", load)
	var titles []string
	for _, c := range columns(load) {
		titles = append(titles, c.title)
	}
	header(page, titles...)
	for _, system := range systems {
		cells := []string{system}
		for _, c := range columns(load) {
			cell := short(r.median(load, system, c.figure))
			if c.figure == Records || c.figure == P99 {
				cell += r.spread(load, system, c.figure)
			}
			cells = append(cells, cell)
		}
		row(page, cells...)
	}
}

func (r *Results) memory(page *strings.Builder) {
	page.WriteString("\n## Resident memory, MiB\n")
	header(page, "all nodes at the start", "sum of their peaks", "largest node at the start", "highest peak of a node")
	cluster := func(name string, c Cluster) {
		row(page, name, short(c.Fresh.AllMiB), short(c.Peak.AllMiB), short(c.Fresh.LargestMiB), short(c.Peak.LargestMiB))
	}
	cluster("Quorate", r.Quorate)
	cluster("Kafka", r.Kafka)
}
