package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"quorate"
)

// Works on all records up to one with the value c.Until, and appends a result for each.
func consume(ctx context.Context, client *quorate.Client, c command) error {
	options := quorate.ConsumeOptions{Lease: time.Duration(c.LeaseMS) * time.Millisecond}
	consumer, err := client.Consume(ctx, c.Log, c.Cursor, options)
	if err != nil {
		return err
	}
	for last := ""; last != c.Until; {
		delivery, err := consumer.Next(ctx)
		if err != nil {
			return err
		}
		results := []quorate.Record{}
		for _, record := range delivery.Records {
			last = string(record.Value)
			results = append(results, quorate.Text(last+" done"))
		}
		if _, err := delivery.Append(ctx, quorate.AppendPart{Log: c.To, Records: results}); err != nil {
			return err
		}
	}
	return consumer.Close(ctx)
}

// Works until c.Count records are done or dead. Those with a value in c.Fail always fail.
func work(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	done, dead := []string{}, []answer{}
	consumer, err := openWorker(ctx, client, c, quorate.ConsumeOptions{
		Shared: c.Shared, DeadLetterLog: c.To, MaxDeliveries: c.Attempts,
		OnDeadLetter: func(letter quorate.DeadLetter) {
			dead = append(dead, answer{"offset": letter.Offset, "attempts": letter.Attempts, "error": letter.Error})
		},
	})
	if err != nil {
		return nil, err
	}
	seen := map[string]int{}
	// A record hangs on an ordered cursor, so its time limit will end the claim.
	expectsLoss := false
	for len(done)+len(dead) < c.Count {
		delivery, err := consumer.Next(ctx)
		if expectsLoss && errors.Is(err, quorate.ErrClaimLost) {
			expectsLoss = false
			continue
		}
		if err != nil {
			return nil, err
		}
		if expectsLoss {
			// Acknowledging a later record would include the one that hangs.
			continue
		}
		// On an ordered cursor, the loop ends when a record is given back.
		for at, record := range delivery.All() {
			value := string(record.Value)
			seen[value]++
			failure := errors.New("cannot process " + value)
			hangs := false
			switch {
			case slices.Contains(c.Hang, value) && seen[value] == 1:
				hangs = true
			case slices.Contains(c.Postpone, value) && seen[value] <= 4:
				err = delivery.Part(at, at+1).Postpone(10 * time.Millisecond)
			case slices.Contains(c.Reject, value):
				_, err = delivery.Reject(ctx, record.Offset, failure)
			case slices.Contains(c.Fail, value) && len(c.RetryMS) > 0:
				_, err = delivery.Retry(ctx, record.Offset, failure)
			case slices.Contains(c.Fail, value):
				_, err = delivery.Fail(ctx, record.Offset, failure, 0)
			default:
				delivery.Part(at, at+1).Done()
				done = append(done, value)
			}
			if err != nil {
				return nil, err
			}
			if hangs && !c.Shared {
				// A topic's worker reports no lost claims.
				expectsLoss = !c.Topic
				break
			}
		}
	}
	if err := consumer.Close(ctx); err != nil {
		return nil, err
	}
	letters, err := headers(ctx, client, c.To)
	return answer{"done": done, "dead": dead, "letters": letters}, err
}

// The headers of each record of a log.
func headers(ctx context.Context, client *quorate.Client, log string) ([]answer, error) {
	reader, err := client.Read(ctx, log, quorate.ReadOptions{Consistency: quorate.Consistency{Level: quorate.Linearizable}})
	if err != nil {
		return nil, err
	}
	all := []answer{}
	for record, err := range reader.All(ctx) {
		if err != nil {
			return nil, err
		}
		named := answer{}
		for _, header := range record.Headers {
			named[header.Name] = string(header.Value)
		}
		all = append(all, named)
	}
	return all, nil
}
