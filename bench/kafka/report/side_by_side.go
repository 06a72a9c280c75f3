package report

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Baseline is a second build of Quorate in the same run.
const Baseline = "Quorate, baseline"

// OneGateway is a second cluster of Quorate with a single gateway, in a run whose other clusters have several.
const OneGateway = "Quorate, one gateway"

// InMemory is one broker without replicas or a disk, which shows the limits of the client.
const InMemory = "in memory"

// SideBySide are results whose loads and systems depend on the options of the run. Quorate is always among the systems.
type SideBySide struct {
	Results
	// The gateways of each build of Quorate. Zero means one.
	Gateways int `json:"gateways,omitzero"`
}

// A Page shows such results, with a table for each load and a column for each system.
type Page struct {
	name, title, method string
}

// Typical is the page of the loads that Kafka's users have.
var Typical = Page{"kafka-typical", "Typical Kafka loads", `
- franz-go drives all systems with the same settings. Four idempotent producers send keyed JSON events of about 560 B, with a linger of 5 ms.
- Quorate acknowledges after two of three nodes have synced. Kafka acknowledges after all three have the records in the page cache, and doesn't sync.
- Latency counts from when a record was due until a consumer has it. Each consumer reads all partitions, and must get every offset once and in order.
- A load without live consumers is replayed from its start afterwards.
- Processor time and memory include Quorate's gateway. Processor time excludes Java's compilers, and memory excludes the page cache.
- Disk bytes are counted at the device for all three replicas, per byte of uncompressed keys and values.
`}

const inMemoryMethod = `- "In memory" is a single process, franz-go's kfake, which keeps one copy and has no disk. It shows the limits of the client.
`

const oneGatewayMethod = `- "Quorate, one gateway" is a second cluster of the same build, which has a single gateway.
`

// Builds is the page of the loads with one log on two builds of Quorate.
var Builds = Page{"builds", "Two builds of Quorate", `
- The loads are those of the comparisons with Kafka that use one log. The same Go client drives both builds.
- The builds take turns at going first.
`}

var sideBySideRows = []column{
	{Records, "records/s"}, {P50, "p50 ms"}, {P99, "p99 ms"}, {P99Growth, "p99 ÷ p99 without a replay"},
	{ServerCPU, "server µs/record"}, {ClientCPU, "client µs/record"}, {Disk, "disk bytes/byte"},
	{ReplayRecords, "replay, records/s"}, {ReplayServerCPU, "replay, server µs/record"},
	{ReplayDisk, "replay, disk reads/byte"}, {ReplaySeconds, "all replays, s"}, {Trimmed, "records trimmed/record"},
	{AllNodes, "all servers, MiB"}, {PeakMemory, "sum of their peaks, MiB"}, {JITCores, "JIT cores"}, {OtherCores, "other cores"},
}

// File is the name of the page's results.
func (p Page) File() string { return p.name + ".json" }

// Save writes the results and their page into a directory.
func (p Page) Save(dir string, r *SideBySide) error {
	if err := save(filepath.Join(dir, p.File()), r); err != nil {
		return err
	}
	return p.Render(dir)
}

// Render reads the results in a directory, and writes the page next to them.
func (p Page) Render(dir string) error {
	var r SideBySide
	if err := read(filepath.Join(dir, p.File()), &r); err != nil {
		return err
	}
	var page strings.Builder
	fmt.Fprintf(&page, "# %s, %s\n", p.title, r.Date)
	fmt.Fprintf(&page, "\nBuild profile `%s`, %s, %g s per measurement.\n", r.Profile, r.rounds(), r.DurationS)
	r.caveats(&page)
	for _, load := range r.loads() {
		r.compare(&page, load)
	}
	method := p.method
	if slices.Contains(r.systems(), InMemory) {
		method += inMemoryMethod
	}
	if slices.Contains(r.systems(), OneGateway) {
		method += oneGatewayMethod
	}
	gateways := "a gateway"
	if r.Gateways > 1 {
		gateways = fmt.Sprint(r.Gateways, " gateways")
	}
	r.setup(&page, "Three servers of each system, "+gateways+" for each build of Quorate", method)
	return os.WriteFile(filepath.Join(dir, p.name+".md"), []byte(page.String()), 0o644)
}

// The loads, in the order in which they were measured.
func (r *SideBySide) loads() (names []string) {
	for _, m := range r.Measurements {
		if !slices.Contains(names, m.Load) {
			names = append(names, m.Load)
		}
	}
	return names
}

// Quorate, and then the other systems.
func (r *SideBySide) systems() []string {
	names := []string{Quorate}
	for _, m := range r.Measurements {
		if !slices.Contains(names, m.System) {
			names = append(names, m.System)
		}
	}
	return names
}

// The figures that any system has for a load.
func (r *SideBySide) rows(load string) []column {
	return slices.DeleteFunc(slices.Clone(sideBySideRows), func(c column) bool {
		return !slices.ContainsFunc(r.systems(), func(system string) bool { return len(r.values(load, system, c.figure)) > 0 })
	})
}

func (r *SideBySide) complete() error {
	if len(r.Measurements) == 0 {
		return errors.New("there are no measurements")
	}
	return r.has(r.loads(), r.systems(), r.rows)
}

func (r *SideBySide) compare(page *strings.Builder, load string) {
	fmt.Fprintf(page, "\n## %s\n", load)
	titles := r.systems()
	others := r.systems()[1:]
	for _, other := range others {
		titles = append(titles, "÷ "+other)
	}
	header(page, titles...)
	for _, c := range r.rows(load) {
		cells := []string{c.title}
		for _, system := range r.systems() {
			cells = append(cells, short(r.median(load, system, c.figure))+r.spread(load, system, c.figure))
		}
		for _, other := range others {
			if c.figure == JITCores || c.figure == OtherCores {
				cells = append(cells, "")
			} else {
				cells = append(cells, ratio(r.median(load, Quorate, c.figure), r.median(load, other, c.figure)))
			}
		}
		row(page, cells...)
	}
}
