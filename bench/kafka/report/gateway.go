package report

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const (
	// Gateway is Quorate with a Kafka client, through `quorate gateway --kafka`.
	Gateway = "Quorate, gateway"
	// GatewayFile has the GatewayResults.
	GatewayFile = "kafka-gateway.json"
	// The target for the gateway's peak memory in the crowd.
	memoryTargetMB = 200
)

var (
	gatewaySystems = []string{Gateway, Quorate, KafkaDefault, KafkaSync}
	gatewayLoads   = []string{PipelinedSmall, PipelinedLarge, ReadSmall, ReadLarge}
)

// The gateway's rate should be at least this multiple of another system's.
var targets = []struct {
	title, load, against string
	least                float64
}{
	{"produce, 128 B, against Kafka with `flush.messages=1`", PipelinedSmall, KafkaSync, 2},
	{"produce, 1 KiB, against Kafka with `flush.messages=1`", PipelinedLarge, KafkaSync, 2},
	{"produce, 128 B, against Quorate's SDK", PipelinedSmall, Quorate, 0.7},
	{"produce, 1 KiB, against Quorate's SDK", PipelinedLarge, Quorate, 0.7},
	{"consume, 128 B, against Kafka's default", ReadSmall, KafkaDefault, 0.5},
	{"consume, 1 KiB, against Kafka's default", ReadLarge, KafkaDefault, 0.5},
}

const gatewayMethod = `
- The loads are those of [Quorate and Kafka](kafka.md), which also says what each system's acknowledgement means. Each uses a new log, or a new topic with one partition.
- franz-go drives the gateway and Kafka with the same settings: idempotent, acks from all, no linger, no compression. The rows named "Quorate" use Quorate's Go client, without the gateway.
- In the gateway's rows, processor time and memory include the three nodes.
- For the memory target, every producer writes records of 1 KiB to all partitions in turns, with up to 4 MiB unacknowledged. The consumers share the partitions, and must read every record. The gateway is the process that served the other loads, so its peak includes them.
`

// Crowd is the run with many partitions and clients.
type Crowd struct {
	Partitions int `json:"partitions"`
	Producers  int `json:"producers"`
	Consumers  int `json:"consumers"`
	// The most that were open at once. A client has separate connections for records and for metadata.
	Connections int     `json:"connections"`
	Records     int     `json:"records"`
	Seconds     float64 `json:"seconds"`
	PeakMiB     float64 `json:"gateway_peak_mib"`
}

// GatewayResults are the contents of kafka-gateway.json.
type GatewayResults struct {
	Results
	FreshMiB     float64 `json:"gateway_after_start_mib"`
	RatesPeakMiB float64 `json:"gateway_peak_before_crowd_mib"`
	// It is nil if the run ended before it.
	Crowd *Crowd `json:"crowd"`
}

// Save writes kafka-gateway.json into a directory.
func (r *GatewayResults) Save(dir string) error { return save(filepath.Join(dir, GatewayFile), r) }

// RenderGateway reads kafka-gateway.json in a directory, and writes kafka-gateway.md next to it.
func RenderGateway(dir string) error {
	var r GatewayResults
	if err := read(filepath.Join(dir, GatewayFile), &r); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "kafka-gateway.md"), []byte(r.markdown()), 0o644)
}

func (r *GatewayResults) complete() error { return r.has(gatewayLoads, gatewaySystems, columns) }

func verdict(met bool) string {
	if met {
		return "met"
	}
	return "**missed**"
}

func megabytes(mib float64) float64 { return mib * (1 << 20) / 1e6 }

func (r *GatewayResults) markdown() string {
	var page strings.Builder
	fmt.Fprintf(&page, "# The Kafka gateway, %s\n", r.Date)
	header(&page, "gateway, records/s", "the other, records/s", "ratio", "target", "result")
	for _, t := range targets {
		ours, theirs := r.median(t.load, Gateway, Records), r.median(t.load, t.against, Records)
		target := fmt.Sprintf("at least %g", t.least)
		row(&page, t.title, short(ours), short(theirs), ratio(ours, theirs), target, verdict(ours >= t.least*theirs))
	}
	fmt.Fprintf(&page, "\nBuild profile `%s`, %s, %g s per measurement.\n", r.Profile, r.rounds(), r.DurationS)
	r.caveats(&page)
	r.memory(&page)
	r.setup(&page, "Three servers of each system, one gateway", gatewayMethod)
	for _, load := range gatewayLoads {
		r.table(&page, load, gatewaySystems)
	}
	return page.String()
}

func (r *GatewayResults) memory(page *strings.Builder) {
	page.WriteString("\n## The gateway's memory\n")
	header(page, "peak resident memory, MB", "target", "result")
	row(page, "after the start", short(megabytes(r.FreshMiB)), "", "")
	row(page, "one partition, one client", short(megabytes(r.RatesPeakMiB)), "", "")
	c := r.Crowd
	if c == nil {
		page.WriteString("\nThe run with many partitions and clients did not finish.\n")
		return
	}
	title := fmt.Sprintf("%s partitions, %d producers, %d consumers", short(float64(c.Partitions)), c.Producers, c.Consumers)
	peak := megabytes(c.PeakMiB)
	row(page, title, short(peak), fmt.Sprint("under ", memoryTargetMB), verdict(peak < memoryTargetMB))
	fmt.Fprintf(page, "\nThese clients had up to %d connections. ", c.Connections)
	fmt.Fprintf(page, "They wrote and read %s records in %.0f s.\n", short(float64(c.Records)), c.Seconds)
}
