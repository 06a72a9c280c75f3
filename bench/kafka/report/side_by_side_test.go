package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Three rounds of two loads. The values of the nth system are n times those of the first.
func sideBySide(systems ...string) *SideBySide {
	r := &SideBySide{Results: Results{Rounds: 3, Quorate: Cluster{Version: "2.0"}}}
	for round, factor := range []float64{1, 4, 2} {
		for n, system := range systems {
			value := factor * float64(n+1)
			r.Measurements = append(r.Measurements,
				Measurement{round + 1, "wide", system, Figures{P50: value}},
				Measurement{round + 1, "bulk", system, Figures{ReplayRecords: 1000 * value}})
		}
	}
	return r
}

func typicalPage(t *testing.T, r *SideBySide) string {
	t.Helper()
	dir := t.TempDir()
	if err := Typical.Save(dir, r); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "kafka-typical.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestQuorateIsComparedWithEachOtherSystemOfTheRun(t *testing.T) {
	page := typicalPage(t, sideBySide(Baseline, Quorate, KafkaDefault))
	want := `## wide

| | Quorate | Quorate, baseline | Kafka, default | ÷ Quorate, baseline | ÷ Kafka, default |
|---|--:|--:|--:|--:|--:|
| p50 ms | 4.00 (2.00–8.00) | 2.00 (1.00–4.00) | 6.00 (3.00–12.0) | 2.00 | 0.67 |

## bulk`
	if !strings.Contains(page, want) {
		t.Errorf("the page lacks %s:\n%s", want, page)
	}
}

func TestARunWithoutKafkaReportsNothingOfKafka(t *testing.T) {
	page := typicalPage(t, sideBySide(Quorate))
	if strings.Contains(page, "| Kafka") || strings.Contains(page, "warmed up") || !strings.Contains(page, "| 2,000 (1,000–4,000) |\n") {
		t.Errorf("the page is not about Quorate alone:\n%s", page)
	}
}

func TestARunWithThreeGatewaysHasItsOwnFiles(t *testing.T) {
	dir := t.TempDir()
	for _, gateways := range []int{1, 3} {
		r := sideBySide(Quorate)
		r.Gateways = gateways
		if err := Typical.Save(dir, r); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"kafka-typical.md": "a gateway for each", "kafka-typical-3-gateways.md": "3 gateways for each"} {
		if page, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !strings.Contains(string(page), want) {
			t.Errorf("%s lacks %q: %v", name, want, err)
		}
	}
}

func TestAMissingTurnIsRejected(t *testing.T) {
	r := sideBySide(Quorate, KafkaDefault)
	r.Measurements = r.Measurements[:len(r.Measurements)-1]
	if err := Typical.Save(t.TempDir(), r); err == nil || !strings.Contains(err.Error(), `"bulk" on "Kafka, default"`) {
		t.Errorf("the error does not name the missing turn: %v", err)
	}
}
