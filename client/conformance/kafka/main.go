// The Kafka client of the fault suite, with franz-go. Like the SDKs' programs, it reads commands from stdin, a line of
// JSON each, and answers in the same way. It knows only the commands of that suite, and plays no scenarios.
//
// With the argument `careless`, it is wrong on purpose: it produces without idempotence, and commits other offsets than it claims.
// With `application`, it chooses partitions by key. With `brokers`, it only asks one gateway for all
// topics, and prints the brokers that it names. With `members COMMAND...`, that program runs the group's members.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type command struct {
	Do        string            `json:"do"`
	Log       string            `json:"log"`
	Records   []string          `json:"records"`
	From      int64             `json:"from"`
	Count     int32             `json:"count"`
	Configs   map[string]string `json:"configs"`
	Entries   []entry           `json:"entries"`
	Epoch     int32             `json:"epoch"`
	Group     string            `json:"group"`
	Offsets   []int64           `json:"offsets"`
	Last      bool              `json:"last"`
	Protocol  string            `json:"protocol"`
	ID        string            `json:"id"`
	TimeoutMs int64             `json:"timeout_ms"`
	Logs      []string          `json:"logs"`
	Commit    bool              `json:"commit"`
}

type answer map[string]any

var (
	ctx      = context.Background()
	careless = slices.Contains(os.Args[1:], "careless")
)

// The timeouts are shorter than a gateway's longest pause, so that a retry can overtake the first attempt.
func withConnection(options []kgo.Opt) []kgo.Opt {
	prefix := func() string { return fmt.Sprintf("%s %d ", time.Now().Format("15:04:05.000"), os.Getpid()) }
	options = append(options, security()...)
	return append(options,
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BROKERS"), ",")...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, prefix)),
		kgo.ProduceRequestTimeout(2*time.Second), kgo.RequestTimeoutOverhead(2*time.Second),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond))
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(withConnection(options)...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func main() {
	if slices.Contains(os.Args[1:], "brokers") {
		printBrokers()
		return
	}
	// The clients of a run use different codecs. A batch that would not shrink is sent uncompressed.
	codecs := []kgo.CompressionCodec{kgo.SnappyCompression(), kgo.ZstdCompression(), kgo.Lz4Compression(), kgo.GzipCompression()}
	options := []kgo.Opt{kgo.ProducerLinger(0), kgo.ProducerBatchCompression(codecs[os.Getpid()%len(codecs)])}
	if !slices.Contains(os.Args[1:], "application") {
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	if careless {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	client := connect(options...)
	var members *group
	commands, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var c command
		if err := commands.Decode(&c); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		var said answer
		switch c.Do {
		case "create":
			said = create(client, c)
		case "append", "produce":
			said = produce(client, c)
		case "read":
			said = read(client, c)
		case "consume":
			if members == nil {
				members = startGroup(c)
			}
			said = answer{"polled": members.take()}
		case "report":
			if members == nil {
				members = startGroup(c)
			}
			said = answer{"ok": members.report(c.Last)}
		default:
			said = forApplication(client, c)
		}
		if err := answers.Encode(said); err != nil {
			log.Fatal(err)
		}
	}
}

func printBrokers() {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, anyGateway(connect()))
	if err != nil {
		log.Fatal(err)
	}
	for _, broker := range response.Brokers {
		fmt.Printf("%s:%d\n", broker.Host, broker.Port)
	}
}

// A refusal that a client must not retry promises that nothing was stored.
func failure(err error) answer {
	said := answer{"kind": err.Error(), "effect": "UNKNOWN"}
	if refusal, ok := errors.AsType[*kerr.Error](err); ok {
		said["kind"], said["code"] = refusal.Message, refusal.Code
		if !refusal.Retriable && refusal != kerr.UnknownServerError {
			said["effect"] = "NONE"
		}
	}
	return answer{"error": said}
}

// Partition 0 of the topic T is the log T, and partition n is T/n.
func partitionOf(name string) (string, int32) {
	topic, number, found := strings.Cut(name, "/")
	if !found {
		return topic, 0
	}
	partition, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		log.Fatal(err)
	}
	return topic, int32(partition)
}

func create(client *kgo.Client, c command) answer {
	request := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.CreateTopicsRequestTopic{Topic: c.Log, NumPartitions: c.Count, ReplicationFactor: -1}
	for name, value := range c.Configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return failure(err)
	}
	return answer{"offset": 0}
}

// As by default, the client retries until it has an answer for each record.
func produce(client *kgo.Client, c command) answer {
	topic, partition := partitionOf(c.Log)
	results := make([]answer, len(c.Records))
	var open sync.WaitGroup
	for at, value := range c.Records {
		open.Add(1)
		client.Produce(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}, func(r *kgo.Record, err error) {
			defer open.Done()
			if results[at] = (answer{"offset": r.Offset}); err != nil {
				results[at] = failure(err)
			}
		})
		// So that several batches are in flight.
		time.Sleep(rand.N(2 * time.Millisecond))
	}
	open.Wait()
	return answer{"results": results}
}

func anyGateway(client *kgo.Client) *kgo.Broker {
	seeds := client.SeedBrokers()
	return seeds[rand.N(len(seeds))]
}

// Fetches once from any gateway. It also returns the offset at which to continue.
func fetch(ctx context.Context, client *kgo.Client, name string, offset int64, maxBytes, waitMs int32) (kgo.FetchPartition, int64, error) {
	topic, partition := partitionOf(name)
	id, err := topicID(ctx, client, topic)
	if err != nil {
		return kgo.FetchPartition{}, offset, err
	}
	request, from := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	from.Partition, from.FetchOffset, from.PartitionMaxBytes = partition, offset, maxBytes
	request.MinBytes, request.MaxWaitMillis = 1, waitMs
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
	response, err := request.RequestWith(ctx, anyGateway(client))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return kgo.FetchPartition{}, offset, err
	}
	options := kgo.ProcessFetchPartitionOpts{Offset: offset, Topic: topic, Partition: partition}
	fetched, next := kgo.ProcessFetchPartition(options, &response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	if errors.Is(fetched.Err, kerr.UnknownTopicID) {
		delete(topicIDs, topic)
	}
	return fetched, next, fetched.Err
}

// Asks for the end of a partition, and fetches up to there. Both go to any gateway, because each serves every partition.
func read(client *kgo.Client, c command) answer {
	limited, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	topic, partition := partitionOf(c.Log)

	list, latest := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	latest.Partition, latest.Timestamp = partition, -1
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{latest}}}
	listed, err := list.RequestWith(limited, anyGateway(client))
	if err == nil {
		err = kerr.ErrorForCode(listed.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		return failure(err)
	}
	// The suite reads only from offsets that it has seen.
	end := listed.Topics[0].Partitions[0].Offset
	if end < c.From {
		log.Fatalf("%s ends at %d, after it had reached %d", c.Log, end, c.From)
	}

	values := []string{}
	for next := c.From; next < end; {
		fetched, _, err := fetch(limited, client, c.Log, next, 1+rand.Int32N(16<<10), 500)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			log.Fatalf("%s ends at %d, and offset %d is out of range", c.Log, end, next)
		} else if err != nil {
			return failure(err)
		}
		for _, record := range fetched.Records {
			if record.Offset != next {
				log.Fatalf("%s has offset %d in place of %d", c.Log, record.Offset, next)
			}
			values, next = append(values, string(record.Value)), next+1
		}
	}
	// Later records would hide an end that was stale.
	return answer{"records": values[:end-c.From]}
}
