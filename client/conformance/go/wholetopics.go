package main

import (
	"bytes"
	"context"
	"iter"
	"log/slog"
	"time"

	"quorate"
)

func listTopics(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	list, err := client.Topics(ctx, c.Log)
	topics := answer{}
	for _, topic := range list.Topics {
		topics[topic.Name] = len(topic.Partitions)
	}
	return answer{"topics": topics}, err
}

func callKeys(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	table := client.Table(c.Log)
	if c.Partition != nil {
		table = table.Partition(*c.Partition)
	}
	if c.Call == "get" {
		found, err := table.GetMany(ctx, c.Keys, quorate.Consistency{})
		values := answer{}
		for _, row := range found.Rows {
			values[string(row.Key)] = string(row.Value)
		}
		return answer{"values": values}, err
	}
	var conditions []quorate.KeyCondition
	if c.Expect != nil {
		conditions = append(conditions, condition(*c.Key, c.Expect))
	}
	record := quorate.Put(*c.Key, []byte(c.Value))
	if c.Call == "remove" {
		record = quorate.Delete(*c.Key)
	}
	_, err := table.Write(ctx, []quorate.Record{record}, quorate.AppendOptions{}, conditions...)
	return answer{}, err
}

func scanTopic(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	rows := [][]any{}
	for row, err := range client.ScanTopic(ctx, c.Log, quorate.ScanOptions{Prefix: c.Prefix}) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, []any{row.Partition, string(row.Key), string(row.Value)})
	}
	return answer{"rows": rows}, nil
}

func tailTopic(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	tailer, err := client.TailTopic(ctx, c.Log, quorate.TopicTailOptions{From: quorate.FromOldest()})
	if err != nil {
		return nil, err
	}
	if c.Partitions == 0 {
		return topicRecords(tailer.All(ctx), c.Count, nil)
	}
	return topicRecords(tailer.All(ctx), c.Count, func() error {
		_, err := client.GrowTopic(ctx, c.Log, c.Partitions)
		if err == nil {
			_, err = send(ctx, client, c)
		}
		return err
	})
}

// The first records, or all if count is negative. afterFirst may be nil.
func topicRecords(records iter.Seq2[quorate.TopicRecord, error], count int, afterFirst func() error) (answer, error) {
	found := []answer{}
	for record, err := range records {
		if err == nil && len(found) == 0 && afterFirst != nil {
			err = afterFirst()
		}
		if err != nil {
			return nil, err
		}
		headers := []string{}
		for _, header := range record.Headers {
			headers = append(headers, header.Name)
		}
		found = append(found, answer{
			"partition": record.Partition, "offset": record.Offset, "key": textOrNull(record.Key),
			"value": string(record.Value), "headers": headers,
		})
		if len(found) == count {
			break
		}
	}
	return answer{"records": found}, nil
}

func textOrNull(key []byte) any {
	if key == nil {
		return nil
	}
	return string(key)
}

func rewindTarget(c command) quorate.Start {
	switch {
	case c.SinceMS != nil:
		return quorate.FromTime(time.UnixMilli(*c.SinceMS))
	case c.Target == "end":
		return quorate.FromEnd()
	}
	return quorate.FromOldest()
}

func lag(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	groups, err := client.TopicLag(ctx, c.Log)
	for _, group := range groups {
		if group.Cursor == c.Cursor {
			return answer{"lag": group.Partitions}, nil
		}
	}
	return answer{"lag": []uint64{}}, err
}

func listCursors(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	cursors := [][]any{}
	if c.By == "log" {
		for cursor, err := range client.Cursors(ctx, c.Log, quorate.Consistency{}) {
			if err != nil {
				return nil, err
			}
			cursors = append(cursors, []any{c.Log, cursor.Name, cursor.BehindRecords})
		}
		return answer{"cursors": cursors}, nil
	}
	query := quorate.CursorQuery{LogPrefix: c.Log, Cursor: c.Cursor}
	if c.By == "topic" {
		query = quorate.CursorQuery{Topic: c.Log, Cursor: c.Cursor}
	}
	listed, err := client.ListCursors(ctx, query)
	for _, cursor := range listed {
		cursors = append(cursors, []any{cursor.Log, cursor.Name, cursor.BehindRecords})
	}
	return answer{"cursors": cursors}, err
}

// Makes a call for one log twice, and counts the warnings of both.
func countWarnings(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	var warnings bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&warnings, nil)))
	var found any
	for range 2 {
		var err error
		if found, err = valuesOfOneLog(ctx, client, c); err != nil {
			return nil, err
		}
	}
	return answer{"values": found, "warnings": bytes.Count(warnings.Bytes(), []byte("\n"))}, nil
}

func valuesOfOneLog(ctx context.Context, client *quorate.Client, c command) (any, error) {
	reader, err := client.Read(ctx, c.Log, quorate.ReadOptions{})
	if err != nil {
		return nil, err
	}
	read, err := values(reader.All(ctx), -1)
	return read["records"], err
}

// Sets the retention by the topic's name, and returns that of each partition.
func retain(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	retention := quorate.Retention{MaxAge: time.Duration(c.MaxAgeMS) * time.Millisecond}
	if _, err := client.SetRetention(ctx, c.Log, retention, quorate.ChangeOptions{}); err != nil {
		return nil, err
	}
	topic, err := client.DescribeTopic(ctx, c.Log)
	ages := []int64{}
	for _, partition := range topic.Partitions {
		ages = append(ages, partition.Retention.MaxAge.Milliseconds())
	}
	return answer{"max_age_ms": ages}, err
}
