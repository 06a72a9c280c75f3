// Load runs the same loads on Quorate and Kafka, in turns, and writes the results. versus.sh starts the servers and
// this program.
//
// loads.go has the loads, which drive the interface in system.go; quorate.go and kafka.go implement it. measure.go
// takes the figures, with the counters that machine.go reads from Linux. gateway.go is the comparison of
// Quorate's Kafka gateway, and builds.go that of two builds; both use the same loads. typical.go runs the loads of
// typical_loads.go, which have many partitions and the compressed records of events.go.
//
// service.go runs the load "in service", whose sizes are in service_plan.go. service_fill.go prepares its topics, and
// service_traffic.go, service_group.go and service_replay.go are its clients. service_retention.go,
// service_compaction.go and page_cache.go check its premises.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"quorate"

	"versus/report"
)

var (
	ctx        = context.Background()
	began      = time.Now()
	comparison = flag.String("comparison", "run", "run, gateway, typical, service or builds, as in versus.sh")
	brokers    = flag.String("brokers", "", "Kafka's addresses")
	kafkaPIDs  = flag.String("kafka-pids", "", "the process ids of the brokers")
	memory     = flag.String("memory", "", "typical: the address of the broker that keeps its records in memory")
	memoryPID  = flag.String("memory-pid", "", "typical: its process id")
	dir        = flag.String("dir", "", "a directory on the disk that both systems use")
	out        = flag.String("out", "", "the directory for the results")
	rounds     = flag.Int("rounds", 3, "measure everything this many times")
	duration   = flag.Duration("duration", 2*time.Second, "the length of each measurement")
	warmUp     = flag.Duration("warm-up", report.FullWarmUp, "the length of Kafka's warm-up")
	budget     = flag.Duration("budget", 15*time.Minute, "leave out rounds that would end after this time")
)

// Quorate flushes its state within ten seconds. Kafka runs an untimed load meanwhile, so that the flush is not charged
// to it.
const stateFlush = 11 * time.Second

func main() {
	var results report.Results
	flag.StringVar(&results.Command, "command", "", "for the report: the command that repeats this run")
	flag.StringVar(&results.Profile, "profile", "", "for the report: Quorate's build profile")
	clusters := map[string]*report.Cluster{"quorate": &results.Quorate, "baseline": &results.Baseline, "kafka": &results.Kafka}
	for name, cluster := range clusters {
		flag.StringVar(&cluster.Version, name+"-version", "", "for the report: its version")
		flag.StringVar(&cluster.Settings, name+"-settings", "", "for the report: its settings")
		flag.IntVar(&cluster.StartS, name+"-start", 0, "for the report: the seconds until it was ready")
	}
	var varied variation
	flag.StringVar(&varied.only, "only", "", "typical: the names of the loads, separated by commas")
	flag.IntVar(&varied.partitions, "partitions", 0, "typical, service: the partitions of each load")
	flag.IntVar(&varied.rate, "rate", 0, "typical, service: the records a second of each paced load")
	flag.StringVar(&varied.codec, "codec", "", "typical: the codec of each load")
	sizeMiB := flag.Int("size", 0, "service: the MiB that the live topic keeps")
	flag.Parse()
	switch *comparison {
	case "run":
		run(&results)
	case "gateway":
		runGateway(&report.GatewayResults{Results: results})
	case "typical":
		runTypical(&report.SideBySide{Results: results}, must(varied.loads()))
	case "service":
		runService(&report.SideBySide{Results: results}, must(newServicePlan(varied.partitions, *sizeMiB, varied.rate)))
	case "builds":
		runBuilds(&report.SideBySide{Results: results})
	default:
		check(fmt.Errorf("there is no comparison %q", *comparison))
	}
}

// Notes the circumstances of the run, and returns the process ids of both clusters.
func begin(results *report.Results) (nodes, javas []string) {
	results.Date = began.UTC().Format("2006-01-02 15:04 UTC")
	results.Machine, results.DurationS = thisMachine(), duration.Seconds()
	nodes, javas = current.nodes(), strings.Fields(*kafkaPIDs)
	results.Quorate.Fresh, results.Kafka.Fresh = resident(nodes, "VmRSS"), resident(javas, "VmRSS")
	return nodes, javas
}

// Calls `round` with 1, 2 and so on, while the rounds fit the budget.
func inRounds(budget time.Duration, round func(int)) {
	var longest time.Duration
	for done := 0; done < *rounds; done++ {
		if done > 0 && time.Since(began)+longest >= budget {
			fmt.Fprintf(os.Stderr, "  only %d of %d rounds fit the time limit; raise LIMIT\n", done, *rounds)
			return
		}
		since := time.Now()
		round(done + 1)
		longest = max(longest, time.Since(since))
	}
}

// Measures four contenders: two modes of Quorate, and then two of Kafka.
func measureRound(results *report.Results, round int, contenders []contender, measured []workload) {
	var servers []string
	for _, c := range contenders {
		servers = append(servers, c.pids...)
	}
	slices.Sort(servers)
	servers = slices.Compact(servers)
	for turn := range contenders {
		// Every other round swaps the two modes of each system.
		c := contenders[turn^(round-1)%2]
		fmt.Fprintf(os.Stderr, "  round %d: %s\n", round, c.name)
		for _, w := range measured {
			results.Measurements = append(results.Measurements, c.measure(round, w, *duration, servers)...)
		}
		if turn == 1 {
			contenders[2].exercise(workloads[0], stateFlush)
		}
	}
	results.Rounds = round
	results.Quorate.Peak = resident(contenders[0].pids, "VmHWM")
	results.Kafka.Peak = resident(contenders[2].pids, "VmHWM")
}

// Compares Quorate's SDK with Kafka.
func run(results *report.Results) {
	nodes, javas := begin(results)
	client := current.client()
	contenders := []contender{
		{report.Quorate, quorateSystem{client, quorate.AckQuorum}, nodes},
		{report.QuorateAll, quorateSystem{client, quorate.AckAll}, nodes},
		{report.KafkaDefault, newKafka(*brokers, false), javas},
		{report.KafkaSync, newKafka(*brokers, true), javas},
	}
	results.Quorate.WarmUpS = warm(0, contenders[0]).Seconds()
	results.Kafka.WarmUpS = warm(*warmUp, contenders[2:]...).Seconds()
	inRounds(*budget, func(round int) {
		measureRound(results, round, contenders, workloads)
		// After each round, so that an interruption doesn't lose the results so far.
		check(results.Save(*out))
		check(report.Render(*out))
	})
}

// Any failure makes the comparison invalid, so it ends the run.
func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T { check(err); return value }

// Repeats a check until it passes. After the timeout, it returns the last failure.
func eventually(timeout time.Duration, verify func() error) error {
	for since := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		if err := verify(); err == nil || time.Since(since) >= timeout {
			return err
		}
	}
}
