// The adapter for franz-go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"clients/adapter"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

var ctx = context.Background()

var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func main() {
	adapter.Serve(perform, func(err error) int16 {
		if refusal, ok := errors.AsType[*kerr.Error](err); ok {
			return refusal.Code
		}
		return 0
	})
}

func perform(r adapter.Request) (any, error) {
	options := []kgo.Opt{kgo.SeedBrokers(r.Brokers()...), kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil))}
	if r.Login != nil {
		auth := plain.Auth{User: r.Login.User, Pass: r.Login.Password}
		options = append(options, kgo.DialTLSConfig(r.Login.TLS()), kgo.SASL(auth.AsMechanism()))
	}
	if r.Codec != "" {
		options = append(options, kgo.ProducerBatchCompression(codecs[r.Codec]))
	}
	if r.Protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	}
	step := administer
	switch r.Do {
	case "produce":
		step, options = produce, append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	case "consume":
		step, options = consume, append(options, kgo.ConsumerGroup(r.Group), kgo.ConsumeTopics(r.Topic))
	case "transact":
		return nil, transact(append(options, kgo.TransactionalID(r.Group)), r)
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return step(client, r)
}

func produce(client *kgo.Client, r adapter.Request) (any, error) {
	var records []*kgo.Record
	for _, given := range r.Records {
		record := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Timestamp: time.UnixMilli(given.Timestamp)}
		record.Key, record.Value = adapter.Bytes(given.Key), adapter.Bytes(given.Value)
		for _, header := range given.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: header[0], Value: []byte(header[1])})
		}
		records = append(records, record)
	}
	err := client.ProduceSync(ctx, records...).FirstErr()
	var offsets []int64
	for _, record := range records {
		offsets = append(offsets, record.Offset)
	}
	return offsets, err
}

func consume(client *kgo.Client, r adapter.Request) (any, error) {
	var records []adapter.Record
	for len(records) < r.Count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, got := range fetches.Records() {
			record := adapter.Record{Partition: got.Partition, Offset: got.Offset, Timestamp: got.Timestamp.UnixMilli()}
			record.Key, record.Value, record.Headers = adapter.Text(got.Key), adapter.Text(got.Value), [][2]string{}
			for _, header := range got.Headers {
				record.Headers = append(record.Headers, [2]string{header.Key, string(header.Value)})
			}
			records = append(records, record)
		}
	}
	return records, client.CommitUncommittedOffsets(ctx)
}

func transact(options []kgo.Opt, r adapter.Request) error {
	member := append(slices.Clone(options), kgo.ConsumerGroup(r.Group), kgo.ConsumeTopics(r.Topic))
	session, err := kgo.NewGroupTransactSession(member...)
	if err != nil {
		return err
	}
	defer session.Close()
	if err := session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	for len(copies) < r.Count {
		fetches := session.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, got := range fetches.Records() {
			copies = append(copies, &kgo.Record{Topic: r.Target, Key: []byte(r.End), Value: got.Value})
		}
	}
	if err := session.ProduceSync(ctx, copies...).FirstErr(); err != nil {
		return err
	}
	if r.End == "fence" {
		successor, err := kgo.NewClient(options...)
		if err != nil {
			return err
		}
		defer successor.Close()
		if _, _, err := successor.ProducerID(ctx); err != nil {
			return err
		}
	}
	_, err = session.End(ctx, r.End != "abort")
	return err
}

func administer(client *kgo.Client, r adapter.Request) (any, error) {
	admin := kadm.NewClient(client)
	switch r.Do {
	case "create":
		_, err := admin.CreateTopic(ctx, r.Partitions, -1, r.Settings, r.Topic)
		return nil, err
	case "grow":
		grown, err := admin.UpdatePartitions(ctx, int(r.Partitions), r.Topic)
		return nil, errors.Join(err, grown.Error())
	case "delete":
		_, err := admin.DeleteTopic(ctx, r.Topic)
		return nil, err
	case "topics":
		topics, err := admin.ListTopics(ctx)
		counts := map[string]int{}
		for name, topic := range topics {
			counts[name] = len(topic.Partitions)
		}
		return counts, err
	case "setting":
		topics, err := admin.DescribeTopicConfigs(ctx, r.Topic)
		if err != nil {
			return nil, err
		}
		for _, setting := range topics[0].Configs {
			if setting.Key == r.Name {
				return setting.Value, nil
			}
		}
		return nil, topics[0].Err
	case "offset_at":
		offsets, err := admin.ListOffsetsAfterMilli(ctx, r.Timestamp, r.Topic)
		return offsets[r.Topic][0].Offset, errors.Join(err, offsets.Error())
	case "groups":
		groups, err := admin.ListGroups(ctx)
		return groups.Groups(), err
	case "committed":
		committed, err := admin.FetchOffsets(ctx, r.Group)
		offsets := map[int32]int64{}
		for partition, offset := range committed[r.Topic] {
			offsets[partition] = offset.At
		}
		return offsets, errors.Join(err, committed.Error())
	}
	return nil, fmt.Errorf("there is no step %s", r.Do)
}
