package main

import (
	"context"
	"strings"
	"time"

	"quorate"
)

// The fields that only the command "topic" has.
type topicCommand struct {
	Table     bool     `json:"table"`
	Defaults  bool     `json:"defaults"`
	Key       *string  `json:"key"`
	Keys      []string `json:"keys"`
	Partition *int     `json:"partition"`
	Target    string   `json:"target"`
	By        string   `json:"by"`
	MaxAgeMS  int64    `json:"max_age_ms"`
}

var lacksSettings = answer{"lacks": "the Go SDK has no settings of topics"}

// The worker that stays open from join to leave.
var member *quorate.TopicConsumer

func callTopic(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	var err error
	switch c.Call {
	case "create":
		if c.Table || c.Defaults {
			return lacksSettings, nil
		}
		_, err = client.CreateTopic(ctx, c.Log, quorate.TopicOptions{Partitions: c.Partitions})
	case "settings", "differences":
		return lacksSettings, nil
	case "grow":
		_, err = client.GrowTopic(ctx, c.Log, c.Partitions)
	case "delete":
		if c.By == "log" {
			return answer{}, client.DeleteLog(ctx, c.Log, quorate.ChangeOptions{})
		}
		err = client.DeleteTopic(ctx, c.Log)
	case "retain":
		return retain(ctx, client, c)
	case "list":
		return listTopics(ctx, client, c)
	case "put", "remove", "get":
		return callKeys(ctx, client, c)
	case "scan":
		return scanTopic(ctx, client, c)
	case "read":
		return topicRecords(client.ReadTopic(ctx, c.Log, quorate.TopicReadOptions{}), -1, nil)
	case "tail":
		return tailTopic(ctx, client, c)
	case "rewind":
		_, err = client.RewindTopic(ctx, c.Log, c.Cursor, rewindTarget(c))
	case "lag":
		return lag(ctx, client, c)
	case "cursors":
		return listCursors(ctx, client, c)
	case "released":
		return countWarnings(ctx, client, c)
	case "send":
		return send(ctx, client, c)
	case "join":
		if member == nil {
			options := quorate.ConsumeOptions{Lease: time.Duration(c.LeaseMS) * time.Millisecond}
			member, err = client.ConsumeTopic(ctx, c.Log, c.Cursor, options)
		}
		for err == nil && len(member.Partitions()) != c.Partitions {
			time.Sleep(20 * time.Millisecond)
		}
	case "leave":
		err = member.Close(ctx)
		member = nil
	default:
		panic("topics have no call " + c.Call)
	}
	return answer{}, err
}

// Sends each record with the text before its colon as the key, without waiting for each answer.
func send(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	producer, err := client.NewTopicProducer(ctx, c.Log, quorate.ProducerOptions{WriterEpoch: c.WriterEpoch})
	if err != nil {
		return nil, err
	}
	all := make([]quorate.Sent, len(c.Records))
	for at, value := range c.Records {
		key, _, _ := strings.Cut(value, ":")
		if all[at], err = producer.Send(ctx, quorate.Record{Key: []byte(key), Value: []byte(value)}); err != nil {
			return nil, err
		}
	}
	var partitions []int
	var results []answer
	for _, sent := range all {
		partitions = append(partitions, sent.Partition)
		results = append(results, result(sent.Wait(ctx)))
	}
	return answer{"partitions": partitions, "results": results}, producer.Close(ctx)
}

// The consumer of a log or of a topic.
type worker interface {
	Next(context.Context) (*quorate.Delivery, error)
	Close(context.Context) error
}

func openWorker(ctx context.Context, client *quorate.Client, c command, options quorate.ConsumeOptions) (worker, error) {
	jobs := quorate.JobOptions{Timeout: time.Duration(c.JobTimeoutMS) * time.Millisecond}
	if len(c.RetryMS) > 0 {
		first, longest := time.Duration(c.RetryMS[0])*time.Millisecond, time.Duration(c.RetryMS[1])*time.Millisecond
		var err error
		if jobs.RetryDelay, err = quorate.NewRetryDelay(first, longest); err != nil {
			return nil, err
		}
	}
	if c.Topic {
		return client.ConsumeTopicWith(ctx, c.Log, c.Cursor, options, jobs)
	}
	return client.ConsumeWith(ctx, c.Log, c.Cursor, options, jobs)
}
