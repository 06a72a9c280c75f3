// Plays the scenarios about topics and schedules through Kafka's protocol, with franz-go. It reads commands from stdin,
// a line of JSON each, and answers in the same way.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const timeout = time.Minute

type command struct {
	Do         string   `json:"do"`
	Call       string   `json:"call"`
	Log        string   `json:"log"`
	Partitions int32    `json:"partitions"`
	Table      bool     `json:"table"`
	Defaults   *bool    `json:"defaults"`
	Records    []string `json:"records"`
	Count      int      `json:"count"`
	Cursor     string   `json:"cursor"`
	Target     string   `json:"target"`
	SinceMs    int64    `json:"since_ms"`
}

type answer map[string]any

var calls = map[string]func(context.Context, *kgo.Client, command) (answer, error){
	"topic create":      create,
	"topic grow":        grow,
	"topic delete":      deleteTopic,
	"topic list":        list,
	"topic settings":    settings,
	"topic differences": differences,
	"topic send":        send,
	"topic read":        read,
	"topic tail":        tail,
	"topic rewind":      rewind,
	"topic lag":         lag,
	"work":              work,
}

// What Kafka's protocol has no request for.
var lacking = map[string]string{
	"create":          "plain logs",
	"topic put":       "calls by key",
	"topic remove":    "calls by key",
	"topic get":       "calls by key",
	"topic scan":      "calls by key",
	"topic cursors":   "a list of the cursors of many logs",
	"topic released":  "calls that mean partition 0 without naming it",
	"schedule append": "schedules",
	"schedule list":   "schedules",
	"schedule cancel": "schedules",
}

// The kinds of Quorate's errors that correspond to Kafka's. None of these errors has an effect.
var kinds = map[*kerr.Error]string{
	kerr.UnknownTopicOrPartition: "LOG_NOT_FOUND",
	// Also for a lost partition, which Kafka's clients keep retrying.
	kerr.NotLeaderForPartition: "UNAVAILABLE",
	kerr.InvalidPartitions:     "INVALID",
	kerr.MessageTooLarge:       "INVALID",
}

func connect(options ...kgo.Opt) *kgo.Client {
	// Metadata is refreshed often, so that a consumer soon finds added partitions.
	options = append(options, kgo.SeedBrokers(os.Getenv("KAFKA_BROKERS")),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.MetadataMaxAge(200*time.Millisecond),
		kgo.FetchMaxWait(100*time.Millisecond))
	// The gateway judges large records, not the client. They are compressed, so topics need no setting for them.
	options = append(options, kgo.ProducerBatchMaxBytes(16<<20), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func failure(err error) answer {
	var refusal *kerr.Error
	if errors.As(err, &refusal) && kinds[refusal] != "" {
		return answer{"error": answer{"kind": kinds[refusal], "effect": "NONE", "message": err.Error()}}
	}
	return answer{"error": answer{"kind": "INTERNAL", "effect": "UNKNOWN", "message": err.Error()}}
}

func run(c command) answer {
	name := strings.TrimSpace(c.Do + " " + c.Call)
	if reason, found := lacking[name]; found {
		return answer{"lacks": reason}
	}
	call, found := calls[name]
	if !found {
		return answer{"unsupported": name}
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client := connect()
	defer client.Close()
	result, err := call(ctx, client, c)
	if err != nil {
		return failure(err)
	}
	return result
}

func main() {
	commands := json.NewDecoder(os.Stdin)
	answers := json.NewEncoder(os.Stdout)
	for {
		var c command
		if err := commands.Decode(&c); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := answers.Encode(run(c)); err != nil {
			log.Fatal(err)
		}
	}
}
