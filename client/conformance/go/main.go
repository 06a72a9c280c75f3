// Plays scenarios with the Go SDK: reads commands from stdin, a line of JSON each, and answers in the same way.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"quorate"
)

// A command from the harness. The README lists them.
type command struct {
	tableCommand
	topicCommand
	scheduleCommand
	Do             string   `json:"do"`
	Log            string   `json:"log"`
	Records        []string `json:"records"`
	ExpectedOffset *uint64  `json:"expected_offset"`
	WriterEpoch    uint64   `json:"writer_epoch"`
	Batch          int      `json:"batch"`
	FlushEvery     int      `json:"flush_every"`
	Producer       string   `json:"producer"`
	From           uint64   `json:"from"`
	Count          int      `json:"count"`
	Cursor         string   `json:"cursor"`
	To             string   `json:"to"`
	Until          string   `json:"until"`
	LeaseMS        int      `json:"lease_ms"`
	TimeoutMS      int      `json:"timeout_ms"`
	Before         uint64   `json:"before"`
	SinceMS        *int64   `json:"since_ms"`
	SkipTrimmed    bool     `json:"skip_trimmed"`
	Keep           bool     `json:"keep"`
	Shared         bool     `json:"shared"`
	Attempts       int      `json:"attempts"`
	Fail           []string `json:"fail"`
	Reject         []string `json:"reject"`
	Postpone       []string `json:"postpone"`
	Hang           []string `json:"hang"`
	JobTimeoutMS   int      `json:"job_timeout_ms"`
	RetryMS        []int    `json:"retry_ms"`
	Topic          bool     `json:"topic"`
	Partitions     int      `json:"partitions"`
}

type answer map[string]any

func main() {
	options := quorate.FromEnvironment()
	options.Timeout = time.Minute
	client, err := quorate.New(options)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	commands, answers := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.Stdout)
	for {
		var next command
		if err := commands.Decode(&next); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			panic(err)
		}
		said, err := run(client, next)
		if err != nil {
			said = failure(err)
		}
		if err := answers.Encode(said); err != nil {
			panic(err)
		}
	}
}

func failure(err error) answer {
	var failed *quorate.Error
	if !errors.As(err, &failed) {
		panic(err)
	}
	return answer{"error": answer{
		"kind": failed.Kind.String(), "effect": failed.Effect.String(), "retryable": failed.Retryable,
		"message": failed.Message,
	}}
}

func run(client *quorate.Client, c command) (answer, error) {
	ctx := context.Background()
	if c.TimeoutMS > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(c.TimeoutMS)*time.Millisecond)
		defer cancel()
	}
	switch c.Do {
	case "create":
		_, err := client.CreateLog(ctx, c.Log, quorate.CreateOptions{IfAbsent: true})
		return answer{}, err
	case "append":
		appended, err := appendOnce(ctx, client, c)
		return answer{"offset": appended.FirstOffset}, err
	case "append_each":
		return appendEach(ctx, client, c), nil
	case "produce":
		return produce(ctx, client, c)
	case "read":
		from := quorate.FromOffset(c.From)
		if c.SinceMS != nil {
			from = quorate.FromTime(time.UnixMilli(*c.SinceMS))
		}
		reader, err := client.Read(ctx, c.Log, quorate.ReadOptions{From: from})
		if err != nil {
			return nil, err
		}
		return values(reader.All(ctx), -1)
	case "tail":
		return tail(ctx, client, c)
	case "append_multi":
		return appendMulti(ctx, client, c)
	case "table":
		return callTable(ctx, client, c)
	case "copy":
		return copyRecords(ctx, client, c)
	case "lock":
		if c.Keep {
			_, err := client.Lock(ctx, c.Log, quorate.LockOptions{})
			return answer{}, err
		}
		return answer{}, withLock(ctx, client, c.Log, func(ctx context.Context, token uint64) (bool, error) {
			appended, err := client.Append(ctx, c.Log, quorate.Text(strconv.FormatUint(token, 10)))
			return appended.FirstOffset%2 == 0, err
		})
	case "fence":
		fenced, err := client.Fence(ctx, c.Log, quorate.FenceOptions{})
		return answer{"epoch": fenced.WriterEpoch}, err
	case "trim":
		start, err := client.TrimLog(ctx, c.Log, c.Before, quorate.ChangeOptions{})
		return answer{"start": start}, err
	case "work":
		return work(ctx, client, c)
	case "topic":
		return callTopic(ctx, client, c)
	case "schedule":
		return callSchedule(ctx, client, c)
	case "consume":
		return answer{}, consume(ctx, client, c)
	default:
		return answer{"unsupported": c.Do}, nil
	}
}

func texts(values []string) []quorate.Record {
	records := make([]quorate.Record, len(values))
	for at, value := range values {
		records[at] = quorate.Text(value)
	}
	return records
}

func appendOnce(ctx context.Context, client *quorate.Client, c command) (quorate.Appended, error) {
	records := texts(c.Records)
	if c.Key != nil {
		for at := range records {
			records[at].Key = []byte(*c.Key)
		}
	}
	if c.ExpectedOffset == nil && c.WriterEpoch == 0 {
		return client.Append(ctx, c.Log, records...)
	}
	conditions := quorate.AppendOptions{ExpectedOffset: c.ExpectedOffset, WriterEpoch: c.WriterEpoch}
	return client.AppendWith(ctx, c.Log, records, conditions)
}

// Appends the records to c.Log and copies of them to c.To, in one step.
func appendMulti(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	originals := quorate.AppendPart{Log: c.Log, Records: texts(c.Records)}
	originals.Options.Producer = quorate.NewProducerID()
	copies := quorate.AppendPart{Log: c.To}
	copies.Options = quorate.AppendOptions{Producer: quorate.NewProducerID(), ExpectedOffset: c.ExpectedOffset}
	for _, value := range c.Records {
		copies.Records = append(copies.Records, quorate.Text(value+" copy"))
	}
	appended, err := client.AppendMulti(ctx, originals, copies)
	if err != nil {
		return nil, err
	}
	return answer{"offset": appended[0].FirstOffset}, nil
}

// One call for each record, all at the same time.
func appendEach(ctx context.Context, client *quorate.Client, c command) answer {
	results := make([]answer, len(c.Records))
	var calls sync.WaitGroup
	for at, value := range c.Records {
		calls.Go(func() {
			appended, err := client.Append(ctx, c.Log, quorate.Text(value))
			results[at] = result(appended, err)
		})
	}
	calls.Wait()
	return answer{"results": results}
}

func result(appended quorate.Appended, err error) answer {
	if err != nil {
		return failure(err)
	}
	return answer{"offset": appended.FirstOffset}
}

func produce(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	options := quorate.ProducerOptions{
		WriterEpoch: c.WriterEpoch, DeliveryTimeout: time.Duration(c.TimeoutMS) * time.Millisecond,
	}
	if c.Producer != "" {
		id, err := quorate.ParseProducerID(c.Producer)
		if err != nil {
			return nil, err
		}
		options.ID = id
	}
	producer, err := client.NewProducer(ctx, c.Log, options)
	if err != nil {
		return nil, err
	}
	submit := producer.Append
	if c.Producer != "" {
		submit = producer.AppendBatch
	}
	results, tickets := []answer{}, []*quorate.Ticket{}
	for values := range slices.Chunk(c.Records, max(c.Batch, 1)) {
		ticket, err := submit(ctx, texts(values)...)
		results, tickets = append(results, result(quorate.Appended{}, err)), append(tickets, ticket)
		if c.FlushEvery > 0 && len(tickets)%c.FlushEvery == 0 {
			// The tickets have the errors.
			_ = producer.Flush(ctx)
		}
	}
	for at, ticket := range tickets {
		if ticket != nil {
			// The producer has the time limit, and its timeout error says more than the context's.
			results[at] = result(ticket.Wait(context.Background()))
		}
	}
	_ = producer.Close(ctx)
	return answer{"results": results}, nil
}

func tail(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	gaps := [][2]uint64{}
	options := quorate.TailOptions{From: quorate.FromOffset(c.From)}
	if c.SkipTrimmed {
		options.OnTrimmed = func(first, next uint64) { gaps = append(gaps, [2]uint64{first, next}) }
	}
	tailer, err := client.Tail(ctx, c.Log, options)
	if err != nil {
		return nil, err
	}
	found, err := values(tailer.All(ctx), c.Count)
	if err != nil {
		return nil, err
	}
	found["gaps"] = gaps
	return found, nil
}

// The first records, or all if count is negative.
func values(records func(func(quorate.ReadRecord, error) bool), count int) (answer, error) {
	found := []string{}
	for record, err := range records {
		if err != nil {
			return nil, err
		}
		found = append(found, string(record.Value))
		if len(found) == count {
			break
		}
	}
	return answer{"records": found}, nil
}
