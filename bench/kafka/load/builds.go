package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"quorate"

	"versus/report"
)

// The servers of one build of Quorate.
type build struct {
	name, endpoints, nodePIDs, gateways, gatewayPIDs string
	// Where its nodes keep their files, below the directory of the run.
	subdirectory string
}

var (
	current  = buildFromFlags(report.Quorate, "quorate")
	baseline = buildFromFlags(report.Baseline, "baseline")
	// A second cluster of the current build.
	oneGateway = buildFromFlags(report.OneGateway, "single")
)

func buildFromFlags(name, prefix string) *build {
	b := &build{name: name, subdirectory: prefix}
	flag.StringVar(&b.endpoints, prefix+"-endpoints", "", "the addresses of its nodes")
	flag.StringVar(&b.nodePIDs, prefix+"-pids", "", "the process ids of its nodes")
	flag.StringVar(&b.gateways, prefix+"-gateways", "", "the addresses of its Kafka gateways")
	flag.StringVar(&b.gatewayPIDs, prefix+"-gateway-pids", "", "the process ids of its gateways")
	return b
}

func (b *build) nodes() []string { return strings.Fields(b.nodePIDs) }

func (b *build) gatewayProcesses() []string { return strings.Fields(b.gatewayPIDs) }

func (b *build) servers() []string { return append(b.nodes(), b.gatewayProcesses()...) }

func (b *build) client() *quorate.Client {
	check(os.Setenv("QUORATE_ENDPOINTS", b.endpoints))
	return must(quorate.New(quorate.FromEnvironment()))
}

// The builds of this run. They take turns at going first.
func buildsInTurn(round int) []*build {
	builds := slices.DeleteFunc([]*build{current, oneGateway, baseline}, func(b *build) bool { return b.endpoints == "" })
	first := (round - 1) % len(builds)
	return slices.Concat(builds[first:], builds[:first])
}

// Runs the loads with one log on two builds, through the SDK and through the gateway.
func runBuilds(results *report.SideBySide) {
	begin(&results.Results)
	servers := slices.Concat(current.servers(), baseline.servers())
	sdks, gateways := map[*build]contender{}, map[*build]contender{}
	for _, b := range buildsInTurn(1) {
		sdks[b] = contender{b.name, quorateSystem{b.client(), quorate.AckQuorum}, b.nodes()}
		gateways[b] = contender{b.name, newKafka(b.gateways, false), b.servers()}
	}
	results.Baseline.WarmUpS = warm(0, gateways[baseline]).Seconds()
	results.Quorate.WarmUpS = warm(0, gateways[current]).Seconds()
	inRounds(*budget, func(round int) {
		measure := func(path string, c contender, measured []workload) {
			fmt.Fprintf(os.Stderr, "  round %d: %s, %s\n", round, c.name, path)
			for _, w := range measured {
				for _, m := range c.measure(round, w, *duration, servers) {
					m.Load = path + ": " + m.Load
					results.Measurements = append(results.Measurements, m)
				}
			}
		}
		for _, b := range buildsInTurn(round) {
			time.Sleep(stateFlush)
			measure("SDK", sdks[b], workloads)
			measure("Gateway", gateways[b], pipelinedWorkloads)
		}
		results.Rounds = round
		check(report.Builds.Save(*out, results))
	})
}
