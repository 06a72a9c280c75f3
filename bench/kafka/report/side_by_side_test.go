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

func TestThePageStatesTheGatewaysOfEachCluster(t *testing.T) {
	if page := typicalPage(t, sideBySide(Quorate)); !strings.Contains(page, "a gateway for each") || strings.Contains(page, OneGateway) {
		t.Errorf("the page is not about one gateway:\n%s", page)
	}
	r := sideBySide(Quorate, OneGateway)
	r.Gateways = 3
	if page := typicalPage(t, r); !strings.Contains(page, "3 gateways for each") || !strings.Contains(page, oneGatewayMethod) {
		t.Errorf("the page doesn't tell the two clusters apart:\n%s", page)
	}
}

func TestAMissingTurnIsRejected(t *testing.T) {
	r := sideBySide(Quorate, KafkaDefault)
	r.Measurements = r.Measurements[:len(r.Measurements)-1]
	if err := Typical.Save(t.TempDir(), r); err == nil || !strings.Contains(err.Error(), `"bulk" on "Kafka, default"`) {
		t.Errorf("the error does not name the missing turn: %v", err)
	}
}
