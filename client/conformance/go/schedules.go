package main

import (
	"context"
	"time"

	"quorate"
)

// The fields that only the command "schedule" has.
type scheduleCommand struct {
	ID      string `json:"id"`
	AfterMS int64  `json:"after_ms"`
	AtMS    *int64 `json:"at_ms"`
}

func callSchedule(ctx context.Context, client *quorate.Client, c command) (answer, error) {
	schedule := client.Schedule(c.Log)
	switch c.Call {
	case "append":
		record := quorate.Text(c.Value)
		if c.Key != nil {
			record.Key = []byte(*c.Key)
		}
		due := quorate.DueIn(time.Duration(c.AfterMS) * time.Millisecond)
		if c.AtMS != nil {
			due = quorate.DueAt(time.UnixMilli(*c.AtMS))
		}
		id, err := schedule.Append(ctx, record, due, c.ID)
		return answer{"id": id}, err
	case "cancel":
		cancelled, err := schedule.Cancel(ctx, c.ID)
		return answer{"cancelled": cancelled}, err
	case "list":
		waiting, err := schedule.List(ctx)
		all := []answer{}
		for _, one := range waiting {
			all = append(all, answer{
				"id": one.ID, "key": textOrNull(one.Record.Key), "value": string(one.Record.Value),
				"due_ms": one.Due.UnixMilli(),
			})
		}
		return answer{"scheduled": all}, err
	default:
		return answer{"unsupported": c.Call}, nil
	}
}
