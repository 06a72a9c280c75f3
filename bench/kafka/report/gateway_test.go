package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The gateway takes the place of the second mode of Quorate, with 1.5 times the rate of "Kafka, sync".
func gatewayPage(t *testing.T, crowd *Crowd) string {
	t.Helper()
	r, dir := GatewayResults{Results: *sample(1), Crowd: crowd}, t.TempDir()
	for n, m := range r.Measurements {
		if m.System == QuorateAll {
			r.Measurements[n].System = Gateway
			m.Figures[Records] *= 0.3
		}
	}
	if err := r.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := RenderGateway(dir); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "kafka-gateway.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheGatewayPageSaysWhichTargetsAreMissed(t *testing.T) {
	// 195 MiB are more than 200 MB.
	page := gatewayPage(t, &Crowd{Partitions: 1000, Producers: 50, Consumers: 50, PeakMiB: 195})
	for _, want := range []string{
		"128 B, against Kafka with `flush.messages=1` | 300,000 | 200,000 | 1.50 | at least 2 | **missed** |",
		"1 KiB, against Quorate's SDK | 450,000 | 900,000 | 0.50 | at least 0.7 | **missed** |",
		"128 B, against Kafka's default | 750,000 | 1,000,000 | 0.75 | at least 0.5 | met |",
		"| 1,000 partitions, 50 producers, 50 consumers | 204 | under 200 | **missed** |",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
}

func TestAnUnfinishedCrowdMeetsNoTarget(t *testing.T) {
	if page := gatewayPage(t, nil); strings.Contains(page, "under 200") || !strings.Contains(page, "did not finish") {
		t.Errorf("the page hides the missing run:\n%s", page)
	}
}
