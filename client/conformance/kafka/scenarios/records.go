package main

import (
	"context"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Sends each record with the text before its colon as the key. The default partitioner is that of Java's client.
func send(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	var records []*kgo.Record
	for _, value := range c.Records {
		key, _, _ := strings.Cut(value, ":")
		records = append(records, &kgo.Record{Topic: c.Log, Key: []byte(key), Value: []byte(value)})
	}
	return answer{}, client.ProduceSync(ctx, records...).FirstErr()
}

func described(record *kgo.Record) answer {
	headers := []string{}
	for _, header := range record.Headers {
		headers = append(headers, header.Key)
	}
	var key any
	if record.Key != nil {
		key = string(record.Key)
	}
	return answer{"partition": record.Partition, "offset": record.Offset, "key": key, "value": string(record.Value), "headers": headers}
}

// Reads each partition up to the end that it has at the start.
func read(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	ends, err := offsetsAt(ctx, client, c.Log, latest)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(ends, func(_ int32, end int64) bool { return end == 0 })
	consumer := connect(kgo.ConsumeTopics(c.Log))
	defer consumer.Close()
	records := []answer{}
	for len(ends) > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, record := range fetches.Records() {
			records = append(records, described(record))
			if record.Offset+1 >= ends[record.Partition] {
				delete(ends, record.Partition)
			}
		}
	}
	return answer{"records": records}, nil
}

func tail(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	consumer := connect(kgo.ConsumeTopics(c.Log))
	defer consumer.Close()
	records := []answer{}
	for len(records) < c.Count {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, record := range fetches.Records() {
			if len(records) == 0 && c.Partitions > 0 {
				if _, err := grow(ctx, client, c); err != nil {
					return nil, err
				}
				if _, err := send(ctx, client, c); err != nil {
					return nil, err
				}
			}
			records = append(records, described(record))
		}
	}
	return answer{"records": records}, nil
}
