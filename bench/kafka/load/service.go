package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"versus/report"
)

const (
	// Keeps the connections' setup, and the first writes after an eviction, out of a paced measurement.
	serviceLeadIn = 2 * time.Second
	// How long a system may take to finish its background work before the next one has its turn.
	backgroundTimeout = 3 * time.Minute
	// A node frees most space only after it has seen its group idle, which can take two flushes of its state.
	quietInterval = 2 * stateFlush
)

// A system with the topics of the load "in service". They last for the whole run.
type deployment struct {
	service
	plan servicePlan
	// The directory with the files of its servers.
	dir string
	// The acknowledged records of the compacted topic.
	updates updateLedger
}

// Runs the load "in service" on each build of Quorate and on Kafka.
func runService(results *report.SideBySide, plan servicePlan) {
	_, javas := begin(&results.Results)
	results.Gateways = awaitGateways()
	deployments := map[string]*deployment{}
	var servers [][]string
	deploy := func(s service, subdirectory string) {
		d := &deployment{service: s, plan: plan, dir: filepath.Join(*dir, subdirectory)}
		d.fill()
		d.requireAtLimit()
		d.requireCompacted()
		deployments[s.name] = d
		servers = append(servers, s.pids)
	}
	for _, b := range buildsInTurn(1) {
		deploy(service{b.name, b.gateways, b.servers(), 3}, b.subdirectory)
	}
	if *brokers != "" {
		since := time.Now()
		deploy(service{report.KafkaDefault, *brokers, javas, 3}, "kafka")
		for time.Since(since) < *warmUp {
			cores := deployments[report.KafkaDefault].turn(0)[0].Figures[report.JITCores]
			fmt.Fprintf(os.Stderr, "  warm-up of Kafka: %.0f s, JIT %.2f cores\n", time.Since(since).Seconds(), cores)
		}
		results.Kafka.WarmUpS = time.Since(since).Seconds()
	}
	inRounds(*budget, func(round int) {
		var order []*deployment
		for _, b := range buildsInTurn(round) {
			order = append(order, deployments[b.name])
		}
		if kafka, found := deployments[report.KafkaDefault]; found {
			order = append(order, kafka)
		}
		for _, d := range order {
			if !settleWithin(servers, quietInterval, backgroundTimeout) {
				fmt.Fprintf(os.Stderr, "  the servers are still busy after %v\n", backgroundTimeout)
			}
			fmt.Fprintf(os.Stderr, "  %.0f s: %s, round %d\n", time.Since(began).Seconds(), d.name, round)
			results.Measurements = append(results.Measurements, d.turn(round)...)
		}
		results.Rounds = round
		check(report.Service.Save(*out, results))
	})
}

// Ends the run if a premise of the load doesn't hold, and names the system.
func (d *deployment) require(err error) {
	if err != nil {
		check(fmt.Errorf("%s: %w", d.name, err))
	}
}

// Takes the three measurements of one round.
func (d *deployment) turn(round int) []report.Measurement {
	t := d.connect()
	defer t.close()
	quiet := d.whileTrimming(func() report.Figures { return d.measurePaced(t) })
	replaying := d.whileTrimming(func() report.Figures { return d.measureReplays(t) })
	replaying[report.P99Growth] = replaying[report.P99] / quiet[report.P99]
	unpaced := d.whileTrimming(func() report.Figures { return d.measureUnpaced(t) })
	unpaced[report.PeakMemory] = resident(d.pids, "VmHWM").AllMiB
	d.requireCompacted()
	d.requireInSync()

	measurement := func(name string, figures report.Figures) report.Measurement {
		return report.Measurement{Round: round, Load: name + ", " + d.plan.title(), System: d.name, Figures: figures}
	}
	return []report.Measurement{
		measurement(fmt.Sprintf("paced: %d records/s", d.plan.rate), quiet),
		measurement(fmt.Sprintf("during a cold replay: %d records/s", d.plan.rate), replaying),
		measurement("unpaced: as fast as the groups read", unpaced),
	}
}

// Evicts the system's files, and runs the paced producers for as long as `meanwhile` takes. The measurement without a
// replay begins with an eviction too, so that the replay is the only difference.
func (d *deployment) paced(t *traffic, meanwhile func()) (report.Figures, []time.Duration) {
	d.requireEvicted()
	stop := t.start(d.plan.rate)
	time.Sleep(serviceLeadIn)
	var from, to time.Time
	var latencies []time.Duration
	figures := d.observe(func() int {
		from = time.Now()
		meanwhile()
		to = time.Now()
		stop()
		latencies = t.takeLatencies(from, to)
		return max(1, len(latencies)/consumerGroups)
	})
	return figures, latencies
}

func addPercentiles(figures report.Figures, latencies []time.Duration) {
	if len(latencies) == 0 {
		check(fmt.Errorf("no record was due during a measurement; raise RATE or DURATION"))
	}
	figures[report.P50], figures[report.P99] = percentileMS(latencies, 0.5), percentileMS(latencies, 0.99)
}

func (d *deployment) measurePaced(t *traffic) report.Figures {
	figures, latencies := d.paced(t, func() { time.Sleep(*duration) })
	addPercentiles(figures, latencies)
	return figures
}

// A fast replay covers few live records, so replays are repeated until the measurement's time is over.
func (d *deployment) measureReplays(t *traffic) report.Figures {
	historyBytes := d.totalBytes(historyTopic)
	var latencies []time.Duration
	var replays []coldReplay
	for since := time.Now(); len(replays) == 0 || time.Since(since) < *duration; {
		var replay coldReplay
		figures, during := d.paced(t, func() { replay = d.replayHistory() })
		d.require(verifyReadFromDisk(replay.diskBytes, historyBytes))
		replay.figures = figures
		replays = append(replays, replay)
		latencies = slices.Concat(latencies, during)
	}
	figures := summarizeReplays(replays, historyBytes)
	addPercentiles(figures, latencies)
	return figures
}

func (d *deployment) measureUnpaced(t *traffic) report.Figures {
	disk, records, bytes := flushed(*dir), t.sent.Load(), t.sentBytes.Load()
	figures := d.observe(func() int {
		stop := t.start(0)
		time.Sleep(*duration)
		stop()
		return int(t.sent.Load() - records)
	})
	settle(d.pids)
	figures[report.Disk] = (flushed(*dir) - disk) / float64(t.sentBytes.Load()-bytes)
	return figures
}
