package quorate

import (
	"cmp"
	"context"
	"slices"

	pb "quorate/internal/quoratev1"
)

// CursorQuery selects cursors for [Client.ListCursors]. The zero value selects all.
type CursorQuery struct {
	// LogPrefix selects logs by the start of their names, and Topic the partitions of one topic. Set at most one.
	LogPrefix string
	Topic     string
	// CursorPrefix selects cursors by the start of their names, and Cursor by their whole name. Set at most one.
	CursorPrefix string
	Cursor       string
	// Consistency says how fresh the answer must be. Default: [Linearizable].
	Consistency Consistency

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// ListedCursor is a cursor with the name of its log.
type ListedCursor struct {
	CursorInfo
	Log string

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// ListCursors returns the cursors of many logs, sorted by log and then by name. It leaves out the logs whose cursors
// the caller may not see, and fails if a group is down.
func (c *Client) ListCursors(ctx context.Context, query CursorQuery) ([]ListedCursor, error) {
	cursors, err := c.listCursors(ctx, query)
	if err != nil {
		return nil, err
	}
	return cursors, nil
}

func (c *Client) listCursors(ctx context.Context, query CursorQuery) ([]ListedCursor, *Error) {
	if query.LogPrefix != "" && query.Topic != "" || query.CursorPrefix != "" && query.Cursor != "" {
		return nil, newError(ErrInvalid, "set either LogPrefix or Topic, and either CursorPrefix or Cursor")
	}
	query.Consistency.Level = cmp.Or(query.Consistency.Level, Linearizable)
	sites := []int{0}
	if c.surveyor != nil {
		limited, cancel := c.limited(ctx)
		c.awaitSites(limited)
		cancel()
		sites, _ = c.sitesToList(query.prefix(), false)
	}
	var all []ListedCursor
	for _, site := range sites {
		cursors, err := c.listCursorsAt(ctx, site, query)
		if err != nil {
			return nil, err
		}
		all = append(all, cursors...)
	}
	slices.SortStableFunc(all, func(a, b ListedCursor) int { return cmp.Compare(a.Log, b.Log) })
	return all, nil
}

// The names of all selected logs start with this.
func (q CursorQuery) prefix() string { return cmp.Or(q.Topic, q.LogPrefix) }

// The cursors of the logs that one site writes.
func (c *Client) listCursorsAt(ctx context.Context, site int, query CursorQuery) ([]ListedCursor, *Error) {
	request := &pb.ListCursorsRequest{
		LogPrefix: query.LogPrefix, Topic: query.Topic, CursorPrefix: query.CursorPrefix, Cursor: query.Cursor,
		Consistency: query.Consistency.toWire(),
	}
	var all []ListedCursor
	for {
		answer, _, err := perform(ctx, c, listCall(site, query.prefix(), query.Consistency), unary(c, false,
			func(ctx context.Context, stub pb.LogServiceClient) (*pb.ListCursorsResponse, error) {
				return stub.ListCursors(ctx, request)
			}))
		if err != nil {
			return nil, err
		}
		for _, listed := range answer.Cursors {
			owner, err := c.chooseSite(readCall(listed.Log, query.Consistency))
			if err != nil {
				return nil, err
			}
			if owner == site {
				all = append(all, ListedCursor{CursorInfo: cursorFromWire(listed.Cursor), Log: listed.Log})
			}
		}
		if request.PageToken = answer.NextPage; request.PageToken == "" {
			return all, nil
		}
	}
}
