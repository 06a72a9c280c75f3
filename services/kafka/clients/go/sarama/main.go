// The adapter for sarama.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"sync"
	"time"

	"clients/adapter"

	"github.com/IBM/sarama"
)

func main() {
	sarama.Logger = log.Default()
	adapter.Serve(perform, func(err error) int16 {
		code, _ := errors.AsType[sarama.KError](err)
		return int16(code)
	})
}

func perform(r adapter.Request) (any, error) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if r.Version != "" {
		version, err := sarama.ParseKafkaVersion(r.Version)
		if err != nil {
			return nil, err
		}
		// Like older releases of sarama, it then sends that version's requests without asking the broker.
		config.Version, config.ApiVersionsRequest = version, false
	}
	if r.Login != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, r.Login.TLS()
		config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = true, r.Login.User, r.Login.Password
	}
	if r.Codec != "" {
		if err := config.Producer.Compression.UnmarshalText([]byte(r.Codec)); err != nil {
			return nil, err
		}
	}
	if r.Codec != "" || r.Do == "transact" {
		config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	}
	step := administer
	switch r.Do {
	case "produce":
		step = produce
	case "consume":
		step = consume
	case "transact":
		step, config.Producer.Transaction.ID = transact, r.Group
	}
	client, err := sarama.NewClient(r.Brokers(), config)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return step(client, r)
}

func encoder(text *string) sarama.Encoder {
	if text == nil {
		return nil
	}
	return sarama.StringEncoder(*text)
}

func produce(client sarama.Client, r adapter.Request) (any, error) {
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	var offsets []int64
	for _, given := range r.Records {
		message := &sarama.ProducerMessage{Topic: r.Topic, Partition: r.Partition, Timestamp: time.UnixMilli(given.Timestamp)}
		message.Key, message.Value = encoder(given.Key), encoder(given.Value)
		for _, header := range given.Headers {
			message.Headers = append(message.Headers, sarama.RecordHeader{Key: []byte(header[0]), Value: []byte(header[1])})
		}
		_, offset, err := producer.SendMessage(message)
		if err != nil {
			return nil, err
		}
		offsets = append(offsets, offset)
	}
	return offsets, nil
}

// collector calls done when it has the wanted number of records.
type collector struct {
	mutex   sync.Mutex
	records []adapter.Record
	wanted  int
	done    func()
}

func (*collector) Setup(sarama.ConsumerGroupSession) error { return nil }

func (*collector) Cleanup(session sarama.ConsumerGroupSession) error {
	session.Commit()
	return nil
}

func (c *collector) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for got := range claim.Messages() {
		record := adapter.Record{Partition: got.Partition, Offset: got.Offset, Timestamp: got.Timestamp.UnixMilli()}
		record.Key, record.Value, record.Headers = adapter.Text(got.Key), adapter.Text(got.Value), [][2]string{}
		for _, header := range got.Headers {
			record.Headers = append(record.Headers, [2]string{string(header.Key), string(header.Value)})
		}
		session.MarkMessage(got, "")
		c.mutex.Lock()
		if c.records = append(c.records, record); len(c.records) == c.wanted {
			c.done()
		}
		c.mutex.Unlock()
	}
	return nil
}

func consume(client sarama.Client, r adapter.Request) (any, error) {
	group, err := sarama.NewConsumerGroupFromClient(r.Group, client)
	if err != nil {
		return nil, err
	}
	defer group.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	handler := &collector{wanted: r.Count, done: cancel}
	for err == nil && ctx.Err() == nil {
		err = group.Consume(ctx, []string{r.Topic}, handler)
	}
	return handler.records, err
}

// transact reads without joining the group, so its offsets are committed without a member's id.
func transact(client sarama.Client, r adapter.Request) (any, error) {
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(r.Topic, 0, sarama.OffsetOldest)
	if err != nil {
		return nil, err
	}
	defer partition.Close()

	if err := producer.BeginTxn(); err != nil {
		return nil, err
	}
	for range r.Count {
		got := <-partition.Messages()
		copied := &sarama.ProducerMessage{Topic: r.Target, Key: sarama.StringEncoder(r.End), Value: sarama.ByteEncoder(got.Value)}
		if _, _, err := producer.SendMessage(copied); err != nil {
			return nil, err
		}
	}
	offsets := map[string][]*sarama.PartitionOffsetMetadata{r.Topic: {{Partition: 0, Offset: int64(r.Count), LeaderEpoch: -1}}}
	if err := producer.AddOffsetsToTxn(offsets, r.Group); err != nil {
		return nil, err
	}
	switch r.End {
	case "abort":
		return nil, producer.AbortTxn()
	case "fence":
		successor, err := sarama.NewSyncProducer(r.Brokers(), client.Config())
		if err != nil {
			return nil, err
		}
		defer successor.Close()
	}
	return nil, producer.CommitTxn()
}

func administer(client sarama.Client, r adapter.Request) (any, error) {
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return nil, err
	}
	switch r.Do {
	case "create":
		detail := &sarama.TopicDetail{NumPartitions: r.Partitions, ReplicationFactor: 1, ConfigEntries: r.Settings}
		return nil, admin.CreateTopic(r.Topic, detail, false)
	case "grow":
		return nil, admin.CreatePartitions(r.Topic, r.Partitions, nil, false)
	case "delete":
		return nil, admin.DeleteTopic(r.Topic)
	case "topics":
		topics, err := admin.ListTopics()
		counts := map[string]int32{}
		for name, topic := range topics {
			counts[name] = topic.NumPartitions
		}
		return counts, err
	case "setting":
		resource := sarama.ConfigResource{Type: sarama.TopicResource, Name: r.Topic, ConfigNames: []string{r.Name}}
		settings, err := admin.DescribeConfig(resource)
		if len(settings) != 1 {
			return settings, err
		}
		return settings[0].Value, err
	case "offset_at":
		return client.GetOffset(r.Topic, 0, r.Timestamp)
	case "groups":
		groups, err := admin.ListConsumerGroups()
		return slices.Collect(maps.Keys(groups)), err
	case "committed":
		committed, err := admin.ListConsumerGroupOffsets(r.Group, nil)
		if err != nil {
			return nil, err
		}
		offsets := map[int32]int64{}
		for partition, block := range committed.Blocks[r.Topic] {
			offsets[partition] = block.Offset
		}
		return offsets, nil
	}
	return nil, fmt.Errorf("there is no step %s", r.Do)
}
