package main

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"versus/report"
)

// The broker is franz-go's, in memory. A premise that doesn't hold ends the test's process.
func TestTheClientsOfTheServiceLoadAccountForEveryRecord(t *testing.T) {
	broker := must(kfake.NewCluster())
	defer broker.Close()
	d := &deployment{
		service: service{name: report.InMemory, seeds: strings.Join(broker.ListenAddrs(), ","), replicas: 1},
		plan:    servicePlan{partitions: 2, sizeMiB: 2},
	}
	d.fill()
	// This also applies retention. The broker serves no request meanwhile, so a timer could starve the clients.
	broker.Compact()
	for turn := range 2 {
		before := d.requireAtLimit()
		traffic := d.connect()
		from, earlier := time.Now(), traffic.sent.Load()
		stop := traffic.start(200)
		d.replayHistory()
		stop()
		latencies := traffic.takeLatencies(from, time.Now())
		if sent := traffic.sent.Load() - earlier; sent == 0 || int64(len(latencies)) != consumerGroups*sent {
			t.Errorf("turn %d has %d latencies for %d records", turn, len(latencies), sent)
		}
		traffic.close()
		broker.ApplyRetention()
		d.requireCompacted()
		d.requireInSync()
		if _, err := trimmedShare(before, d.requireAtLimit()); err != nil {
			t.Error(err)
		}
	}
}
