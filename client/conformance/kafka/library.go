package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A program that runs a group's members with another Kafka library, and takes one step of a member for each request.
// services/kafka/clients/README.md describes the requests. It exits when its input ends.
type library struct {
	sync.Mutex
	requests *json.Encoder
	// By member. A member has one request at a time.
	waiting map[int]chan libraryAnswer
}

type libraryAnswer struct {
	Member int    `json:"member"`
	Error  string `json:"error"`
	// The partitions that the member got during a poll. It got them before it received their records.
	Assigned []int32         `json:"assigned"`
	Records  []libraryRecord `json:"records"`
}

// A record, or without a value, an offset to commit.
type libraryRecord struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Epoch     int32  `json:"epoch"`
	Value     string `json:"value,omitempty"`
}

func startLibrary(command []string) *library {
	program := exec.Command(command[0], command[1:]...)
	program.Stderr = os.Stderr
	input, err := program.StdinPipe()
	if err != nil {
		log.Fatal(err)
	}
	output, err := program.StdoutPipe()
	if err != nil {
		log.Fatal(err)
	}
	if err := program.Start(); err != nil {
		log.Fatal(err)
	}
	l := &library{requests: json.NewEncoder(input), waiting: map[int]chan libraryAnswer{}}
	go l.deliver(json.NewDecoder(output))
	return l
}

func (l *library) deliver(answers *json.Decoder) {
	for {
		var said libraryAnswer
		if err := answers.Decode(&said); err != nil {
			log.Fatalf("the program of the members has failed: %v", err)
		}
		l.Lock()
		l.waiting[said.Member] <- said
		delete(l.waiting, said.Member)
		l.Unlock()
	}
}

// A member that runs in a library's program.
type libraryConsumer struct {
	library    *library
	id         int
	onAssigned assignmentListener
}

func (l *library) join(g *group, id int, onAssigned assignmentListener) consumer {
	request := map[string]any{"address": os.Getenv("KAFKA_BROKERS"), "group": g.name, "topic": g.topic, "protocol": g.protocol}
	if authority := os.Getenv("KAFKA_CA"); authority != "" {
		token, err := os.ReadFile(os.Getenv("KAFKA_TOKEN_FILE"))
		if err != nil {
			log.Fatal(err)
		}
		password := strings.TrimSpace(string(token))
		request["login"] = map[string]string{"ca": authority, "user": os.Getenv("KAFKA_USER"), "password": password}
	}
	c := &libraryConsumer{library: l, id: id, onAssigned: onAssigned}
	c.ask("join", request)
	return c
}

func (c *libraryConsumer) ask(step string, request map[string]any) libraryAnswer {
	request["do"] = step
	request["member"] = c.id
	answered := make(chan libraryAnswer, 1)
	c.library.Lock()
	c.library.waiting[c.id] = answered
	err := c.library.requests.Encode(request)
	c.library.Unlock()
	if err != nil {
		log.Fatalf("the program of the members has failed: %v", err)
	}
	return <-answered
}

// The library's poll returns after a fraction of a second.
func (c *libraryConsumer) poll(context.Context) []*kgo.Record {
	// The library asks for the committed offsets of new partitions after this time.
	began := time.Now()
	said := c.ask("poll", map[string]any{})
	c.onAssigned(said.Assigned, began)
	var records []*kgo.Record
	for _, got := range said.Records {
		records = append(records, &kgo.Record{Partition: got.Partition, Offset: got.Offset, LeaderEpoch: got.Epoch, Value: []byte(got.Value)})
	}
	return records
}

func (c *libraryConsumer) commit(last []*kgo.Record) error {
	var offsets []libraryRecord
	for _, record := range last {
		offsets = append(offsets, libraryRecord{Partition: record.Partition, Offset: record.Offset + 1, Epoch: record.LeaderEpoch})
	}
	if said := c.ask("commit", map[string]any{"offsets": offsets}); said.Error != "" {
		return errors.New(said.Error)
	}
	return nil
}

// These libraries give up partitions only during a poll.
func (c *libraryConsumer) allowRebalance() {}

func (c *libraryConsumer) leave() {
	if said := c.ask("leave", map[string]any{}); said.Error != "" {
		log.Printf("member %d: leave: %s", c.id, said.Error)
	}
}
