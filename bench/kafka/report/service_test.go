package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheServicePageComparesTheReplayWithTheBaselineAndKafka(t *testing.T) {
	r := &SideBySide{Results: Results{Rounds: 1}, Gateways: 3}
	for n, system := range []string{Quorate, Baseline, KafkaDefault} {
		value := float64(n + 1)
		figures := Figures{P99Growth: value, ReplayDisk: value, ReplaySeconds: value, Trimmed: value, PeakMemory: value}
		r.Measurements = append(r.Measurements, Measurement{1, "replay", system, figures})
	}
	dir := t.TempDir()
	if err := Service.Save(dir, r); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "kafka-service.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, title := range []string{
		"p99 ÷ p99 without a replay", "replay, disk reads/byte", "all replays, s", "records trimmed/record", "sum of their peaks, MiB",
	} {
		if want := "| " + title + " | 1.00 | 2.00 | 3.00 | 0.50 | 0.33 |"; !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
}
