package report

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Results with one round for each factor. A value is the product of that factor and numbers for its load, system and
// figure, so that a mix-up of any of them changes the report.
func sample(factors ...float64) *Results {
	r := &Results{Profile: "dist", Rounds: len(factors), DurationS: 2, Machine: Machine{Cores: 2}}
	r.Quorate = Cluster{Version: "1.0 <dev>", Peak: Resident{AllMiB: 500, LargestMiB: 200}}
	r.Kafka = Cluster{Version: "4.4.0", Peak: Resident{AllMiB: 2100, LargestMiB: 800}}
	ofSystem := map[string]float64{Quorate: 3, QuorateAll: 5, KafkaDefault: 2, KafkaSync: 1}
	ofFigure := Figures{Records: 100_000, Megabytes: 10, P50: 0.5, P99: 7, ServerCPU: 0.1, Disk: 1}
	for round, factor := range factors {
		for n, load := range loads {
			for _, system := range systems {
				figures := Figures{}
				for _, c := range columns(load) {
					figures[c.figure] = factor * float64(n+1) * ofSystem[system] * ofFigure[c.figure]
				}
				r.Measurements = append(r.Measurements, Measurement{round + 1, load, system, figures})
			}
		}
	}
	return r
}

// Saves the results, and returns a file that is rendered from them.
func rendered(t *testing.T, r *Results, name string) string {
	t.Helper()
	dir := t.TempDir()
	if err := r.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := Render(dir); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheMedianIsTheMiddleRoundOrTheMeanOfTheMiddleTwo(t *testing.T) {
	for want, factors := range map[float64][]float64{400_000: {4}, 200_000: {9, 1, 2}, 300_000: {4, 90, 1, 2}} {
		if got := sample(factors...).median(OneCaller, KafkaSync, Records); got != want {
			t.Errorf("the median for %v is %v, not %v", factors, got, want)
		}
	}
}

func TestThePageShowsMediansRatiosSpreadAndNoise(t *testing.T) {
	r := sample(4, 0.5, 1)
	r.Measurements[0].Figures[JITCores], r.Measurements[1].Figures[OtherCores] = 0.3, 0.3
	page := rendered(t, r, "kafka.md")
	for _, want := range []string{`
| pipelined, 128 B, records/s | 600,000 | 400,000 | 200,000 | 1.50 | higher |
| pipelined, 1 KiB, MB/s | 90.0 | 60.0 | 30.0 | 1.50 | higher |
| disk bytes per byte, three replicas, 1 KiB | 9.00 | 6.00 | 3.00 | 1.50 | lower |
| reading back, 128 B, MB/s | 150 | 100 | 50.0 | 1.50 | higher |
| reading back, 1 KiB, MB/s | 180 | 120 | 60.0 | 1.50 | higher |
| server processor time per record read, 1 KiB, µs | 1.80 | 1.20 | 0.60 | 1.50 | lower |
| one caller, p50, ms | 1.50 | 1.00 | 0.50 | 1.50 | lower |
| paced at 20 MB/s, p99, ms | 84.0 | 56.0 | 28.0 | 1.50 | lower |
| peak resident memory of the largest node, MiB | 200 | 800 | – | 0.25 | lower |
`,
		"Build profile `dist`, medians of 3 rounds",
		"That applies to 2 of 72.",
		"| Quorate, ack all | 500,000 (250,000–2,000,000) | 50.0 | 2.50 | 35.0 (17.5–140) |",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
}

func TestThereIsNoRatioToZero(t *testing.T) {
	if got := ratio(1, 0); got != "–" {
		t.Errorf("the ratio is %s", got)
	}
}

func TestBarsAreProportionalToTheMedians(t *testing.T) {
	var svg struct {
		Boxes []struct {
			Width int `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(rendered(t, sample(1), "kafka.svg")), &svg); err != nil {
		t.Fatal(err)
	}
	var got []int
	// The first box is the background, and the last ones are the legend.
	for _, box := range svg.Boxes[1 : len(svg.Boxes)-len(bars)] {
		got = append(got, box.Width)
	}
	if want := slices.Repeat([]int{longestBar, longestBar * 2 / 3, longestBar / 3}, 5); !slices.Equal(got, want) {
		t.Errorf("the bars are %v, not %v", got, want)
	}
}

func TestIncompleteResultsAreRejected(t *testing.T) {
	r, dir := sample(1, 2), t.TempDir()
	r.Measurements = r.Measurements[1:]
	if err := r.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := Render(dir); err == nil || !strings.Contains(err.Error(), OneCaller) {
		t.Errorf("the error does not name the incomplete load: %v", err)
	}
}

func TestAPageWarnsOfAShortWarmUp(t *testing.T) {
	for seconds, want := range map[float64]bool{0: true, 178: true, 420: false} {
		r := sample(1)
		r.Kafka.WarmUpS = seconds
		if got := strings.Contains(rendered(t, r, "kafka.md"), "may understate Kafka"); got != want {
			t.Errorf("after %v s, the warning is shown: %v", seconds, got)
		}
	}
}
