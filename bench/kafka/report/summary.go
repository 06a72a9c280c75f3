package report

import (
	"fmt"
	"slices"
	"strconv"
)

var (
	systems = []string{Quorate, QuorateAll, KafkaDefault, KafkaSync}
	loads   = []string{OneCaller, PipelinedSmall, PipelinedLarge, Paced, ReadSmall, ReadLarge}
)

// A column of the table of a load.
type column struct {
	figure Figure
	title  string
}

func columns(load string) []column {
	all := []column{
		{Records, "records/s"}, {Megabytes, "MB/s"}, {P50, "p50 ms"}, {P99, "p99 ms"},
		{ServerCPU, "server µs/record"}, {ClientCPU, "client µs/record"}, {Disk, "disk bytes/byte"},
		{AllNodes, "all nodes, MiB"}, {LargestNode, "largest node, MiB"},
		{JITCores, "JIT cores"}, {OtherCores, "other cores"},
	}
	if load != ReadSmall && load != ReadLarge {
		return all
	}
	return slices.DeleteFunc(all, func(c column) bool { return c.figure == P50 || c.figure == P99 || c.figure == Disk })
}

func (r *Results) complete() error { return r.has(loads, systems, columns) }

// Fails unless each cell of each table has one value per round. The rest of this package relies on that.
func (r *Results) has(loads, systems []string, columns func(load string) []column) error {
	for _, load := range loads {
		for _, system := range systems {
			for _, c := range columns(load) {
				if n := len(r.values(load, system, c.figure)); n == 0 || n != r.Rounds {
					return fmt.Errorf("%q on %q has %d values of %s in %d rounds", load, system, n, c.figure, r.Rounds)
				}
			}
		}
	}
	return nil
}

// The values of a figure in all rounds, in ascending order.
func (r *Results) values(load, system string, figure Figure) (values []float64) {
	for _, m := range r.Measurements {
		if value, found := m.Figures[figure]; found && m.Load == load && m.System == system {
			values = append(values, value)
		}
	}
	slices.Sort(values)
	return values
}

func (r *Results) median(load, system string, figure Figure) float64 {
	values := r.values(load, system, figure)
	last := len(values) - 1
	return (values[last/2] + values[(last+1)/2]) / 2
}

// The lowest and the highest round, to follow a median.
func (r *Results) spread(load, system string, figure Figure) string {
	if r.Rounds == 1 {
		return ""
	}
	values := r.values(load, system, figure)
	return fmt.Sprintf(" (%s–%s)", short(values[0]), short(values[len(values)-1]))
}

// Formats a figure with at most two decimals, and with commas between thousands.
func short(x float64) string {
	switch {
	case x < 10:
		return fmt.Sprintf("%.2f", x)
	case x < 100:
		return fmt.Sprintf("%.1f", x)
	}
	digits := strconv.FormatFloat(x, 'f', 0, 64)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

// Processor time is counted in ticks of 10 ms, so a very short measurement can be zero.
func ratio(x, base float64) string {
	if base == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", x/base)
}

func (r *Results) rounds() string {
	if r.Rounds == 1 {
		return "one round"
	}
	return fmt.Sprintf("medians of %d rounds", r.Rounds)
}
