package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"quorate"
)

// A value of this size arrives in several pieces.
const largeBytes = 100_000

// The fields that only the command "table" has.
type tableCommand struct {
	Call     string `json:"call"`
	Value    string `json:"value"`
	TTLMS    *int64 `json:"ttl_ms"`
	Expect   any    `json:"expect"`
	Prefix   string `json:"prefix"`
	Reverse  bool   `json:"reverse"`
	KeysOnly bool   `json:"keys_only"`
}

func callTable(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	table := client.Table(c.Log)
	switch c.Call {
	case "create":
		return answer{}, createTable(ctx, client, c)
	case "write":
		offset, err := writeRows(ctx, client, c)
		return answer{"offset": offset}, err
	case "get":
		found, err := table.GetMany(ctx, c.Records, quorate.Consistency{})
		return shown(found.Rows), err
	case "scan":
		return scan(ctx, client, c)
	case "delete_prefix":
		deleted, err := table.DeletePrefix(ctx, c.Prefix, quorate.DeletePrefixOptions{})
		return answer{"deleted": deleted.Rows}, err
	case "expire":
		follower, err := table.Follow(ctx, quorate.FollowOptions{})
		if err != nil {
			return nil, err
		}
		defer follower.Close()
		_, err = writeRows(ctx, client, c)
		var event quorate.Event
		for err == nil && event.Kind != quorate.EventDeleted {
			event, err = follower.Next(ctx)
		}
		return answer{"deleted": string(event.Row.Key)}, err
	case "watch", "recreate":
		cache, err := table.Cached(ctx, quorate.CacheOptions{})
		if err != nil {
			return nil, err
		}
		defer cache.Close()
		if c.Call == "watch" {
			return watch(ctx, client, cache, c)
		}
		return recreate(ctx, client, cache, c)
	default:
		return answer{"unsupported": c.Call}, nil
	}
}

func createTable(ctx context.Context, client *quorate.Client, c command) error {
	var limits quorate.TableLimits
	if c.TTLMS != nil {
		limits.DefaultTTL = time.Duration(*c.TTLMS) * time.Millisecond
	}
	_, err := client.CreateTable(ctx, c.Log, quorate.CreateOptions{IfAbsent: true}, limits)
	return err
}

func writeRows(ctx context.Context, client *quorate.Client, c command) (uint64, error) {
	parts := []quorate.AppendPart{{Log: c.Log}}
	for _, key := range c.Records {
		record := quorate.Put(key, []byte(c.Value))
		if c.TTLMS != nil {
			record = quorate.PutWithTTL(key, record.Value, cmp.Or(time.Duration(*c.TTLMS)*time.Millisecond, quorate.NeverExpire))
		}
		parts[0].Records = append(parts[0].Records, record)
	}
	check := quorate.AppendPart{Log: c.To}
	byKey, _ := c.Expect.(map[string]any)
	for key, expected := range byKey {
		check.If = append(check.If, condition(key, expected))
	}
	if len(check.If) > 0 {
		parts = append(parts, check)
	}
	appended, err := client.WriteTables(ctx, parts...)
	if err != nil {
		return 0, err
	}
	return appended[0].FirstOffset, nil
}

// A row is expected at an offset, to be absent, or to be present.
func condition(key string, expected any) quorate.KeyCondition {
	if offset, isOffset := expected.(float64); isOffset {
		return quorate.IfOffset(key, uint64(offset))
	}
	if expected == nil || expected == "absent" {
		return quorate.IfAbsent(key)
	}
	return quorate.IfPresent(key)
}

func scan(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	scanner, err := client.Table(c.Log).Scan(ctx, quorate.ScanOptions{Prefix: c.Prefix, Reverse: c.Reverse, KeysOnly: c.KeysOnly})
	if err != nil {
		return nil, err
	}
	var rows []quorate.Row
	for row, err := range scanner.All(ctx) {
		if err == nil && len(rows) == 0 && len(c.Records) > 0 {
			_, err = writeRows(ctx, client, c)
		}
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return shown(rows), nil
}

func watch(ctx context.Context, client *quorate.Client, cache *quorate.Cache, c command) (answer, error) {
	c.Value = strings.Repeat("x", largeBytes)
	written := make(chan error, 1)
	go func() {
		_, err := writeRows(ctx, client, c)
		written <- err
	}()
	for {
		found, err := cache.GetMany(ctx, c.Records, quorate.Consistency{Level: quorate.Eventual})
		if err != nil || len(found.Rows) > 0 {
			return answer{"count": len(found.Rows), "local": found.Local}, cmp.Or(err, <-written)
		}
		time.Sleep(time.Millisecond)
	}
}

func recreate(ctx context.Context, client *quorate.Client, cache *quorate.Cache, c command) (answer, error) {
	if err := client.DeleteLog(ctx, c.Log, quorate.ChangeOptions{}); err != nil {
		return nil, err
	}
	for cache.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	if err := createTable(ctx, client, c); err != nil {
		return nil, err
	}
	if _, err := writeRows(ctx, client, c); err != nil {
		return nil, err
	}
	found, err := cache.GetMany(ctx, c.Records, quorate.Consistency{})
	return shown(found.Rows), err
}

func shown(rows []quorate.Row) answer {
	keys := []string{}
	values := []string{}
	all := []any{}
	for _, row := range rows {
		keys = append(keys, string(row.Key))
		values = append(values, string(row.Value))
		all = append(all, details(row.Record))
	}
	return answer{"count": len(rows), "keys": keys, "values": slices.Compact(values), "details": all}
}

func details(record quorate.Record) []any {
	var timestamp any
	if !record.Timestamp.IsZero() {
		timestamp = record.Timestamp.UnixMilli()
	}
	return []any{timestamp, record.NullValue, append([]int{}, record.NullHeaders...)}
}

// Appends the records of c.Log to c.To as they were read, and returns their details.
func copyRecords(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	reader, err := client.Read(ctx, c.Log, quorate.ReadOptions{})
	if err != nil {
		return nil, err
	}
	var copies []quorate.Record
	var all []any
	for record, err := range reader.All(ctx) {
		if err != nil {
			return nil, err
		}
		copies = append(copies, record.Record)
		all = append(all, details(record.Record))
	}
	_, err = client.Append(ctx, c.To, copies...)
	return answer{"details": all}, err
}
