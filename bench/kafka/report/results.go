// Package report stores the raw measurements in kafka.json, and derives kafka.md and kafka.svg from that file alone.
// kafka-gateway.json and kafka-gateway.md are the same for the Kafka gateway, and each [Page] has such a pair of files.
package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// The systems, each in two modes.
const (
	Quorate      = "Quorate"
	QuorateAll   = "Quorate, ack all"
	KafkaDefault = "Kafka, default"
	KafkaSync    = "Kafka, sync"
)

// The loads.
const (
	OneCaller      = "One caller, one record at a time, 128 B"
	PipelinedSmall = "Pipelined, 4 MiB unacknowledged, 128 B"
	PipelinedLarge = "Pipelined, 4 MiB unacknowledged, 1 KiB"
	Paced          = "Paced at 20,000 records/s, 1 KiB"
	ReadSmall      = "Reading back, 128 B"
	ReadLarge      = "Reading back, 1 KiB"
)

// A Figure is the name of a measured quantity in kafka.json.
type Figure string

const (
	Records     Figure = "records_per_s"
	Megabytes   Figure = "mb_per_s"
	P50         Figure = "p50_ms"
	P99         Figure = "p99_ms"
	ServerCPU   Figure = "server_cpu_us_per_record"
	ClientCPU   Figure = "client_cpu_us_per_record"
	Disk        Figure = "written_per_byte"
	AllNodes    Figure = "all_nodes_mib"
	LargestNode Figure = "largest_node_mib"
	JITCores    Figure = "jit_cores"
	OtherCores  Figure = "other_cores"

	ReplayRecords   Figure = "replay_records_per_s"
	ReplayServerCPU Figure = "replay_server_cpu_us_per_record"

	P99Growth     Figure = "p99_per_p99_without_replay"
	ReplayDisk    Figure = "replay_read_per_byte"
	ReplaySeconds Figure = "replay_s"
	Trimmed       Figure = "trimmed_per_record"
	PeakMemory    Figure = "sum_of_peaks_mib"
)

// Figures are the values of one measurement. Reads have no latencies and no disk writes.
type Figures map[Figure]float64

// A Measurement is one load on one system in one round.
type Measurement struct {
	Round   int     `json:"round"`
	Load    string  `json:"load"`
	System  string  `json:"system"`
	Figures Figures `json:"figures"`
}

// Resident is the resident memory of a cluster's servers.
type Resident struct {
	AllMiB     float64 `json:"all_nodes_mib"`
	LargestMiB float64 `json:"largest_node_mib"`
}

// A Cluster is the three servers of a system, which serve both of its modes.
type Cluster struct {
	Version  string   `json:"version"`
	Settings string   `json:"settings"`
	StartS   int      `json:"start_s"`
	WarmUpS  float64  `json:"warm_up_s"`
	Fresh    Resident `json:"memory_after_start,omitzero"`
	Peak     Resident `json:"memory_peak,omitzero"`
}

// The Machine runs all servers and the load generator.
type Machine struct {
	Processor   string  `json:"processor"`
	Cores       int     `json:"cores"`
	MemoryGiB   float64 `json:"memory_gib"`
	Kernel      string  `json:"kernel"`
	LoadAverage float64 `json:"load_average_before"`
}

// Results are the contents of kafka.json.
type Results struct {
	Date         string        `json:"date"`
	Command      string        `json:"command"`
	Profile      string        `json:"profile"`
	Machine      Machine       `json:"machine"`
	Rounds       int           `json:"rounds"`
	DurationS    float64       `json:"duration_s"`
	Quorate      Cluster       `json:"quorate"`
	Kafka        Cluster       `json:"kafka,omitzero"`
	Baseline     Cluster       `json:"baseline,omitzero"`
	Measurements []Measurement `json:"measurements"`
}

// Save writes kafka.json into a directory.
func (r *Results) Save(dir string) error { return save(filepath.Join(dir, "kafka.json"), r) }

// Render reads kafka.json in a directory, and writes kafka.md and kafka.svg next to it.
func Render(dir string) error {
	var r Results
	if err := read(filepath.Join(dir, "kafka.json"), &r); err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "kafka.md"), []byte(r.markdown()), 0o644),
		os.WriteFile(filepath.Join(dir, "kafka.svg"), []byte(r.chart()), 0o644),
	)
}

func save(path string, results any) error {
	text, err := json.Marshal(results)
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

func read(path string, results interface{ complete() error }) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err = json.Unmarshal(text, results); err == nil {
		err = results.complete()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
