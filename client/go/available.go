package quorate

import (
	"context"
	"slices"
	"time"

	pb "quorate/internal/quoratev1"
)

// AvailableLogs is the result of [Client.AvailableLogs].
type AvailableLogs struct {
	// Logs are sorted by name.
	Logs []LogInfo
	// MissingGroups have logs that may be left out. The list is complete if there are none, and no site is lacking.
	MissingGroups []uint32
	// LacksFirstSite is set if the first of several sites was down, so that the logs outside the links are left out.
	LacksFirstSite bool
}

// AvailableLogs is like [Client.Logs], but leaves out the groups that stay unavailable for half of the call's timeout,
// and names them. A log that is not listed may exist in one of those groups. It fails if no group is available.
func (c *Client) AvailableLogs(ctx context.Context, prefix string, consistency Consistency) (AvailableLogs, error) {
	listed, lacksFirstSite, err := c.availableLogs(ctx, prefix, consistency)
	if err != nil {
		return AvailableLogs{}, err
	}
	all := AvailableLogs{MissingGroups: listed.MissingGroups, LacksFirstSite: lacksFirstSite}
	for _, log := range listed.Logs {
		all.Logs = append(all.Logs, logFromWire(log))
	}
	return all, nil
}

// All pages as one.
func (c *Client) availableLogs(
	ctx context.Context, prefix string, consistency Consistency,
) (all *pb.ListLogsResponse, lacksFirstSite bool, _ *Error) {
	all = &pb.ListLogsResponse{}
	for page := ""; ; {
		answer, pageLacksFirstSite, err := c.listPage(ctx, consistency, &pb.ListLogsRequest{
			Prefix: prefix, PageToken: page, Consistency: consistency.toWire(),
			AllowPartial: true, SkipGroups: all.MissingGroups,
		})
		if err != nil {
			return nil, false, err
		}
		lacksFirstSite = lacksFirstSite || pageLacksFirstSite
		all.Logs = append(all.Logs, answer.Logs...)
		// The site that reported a missing group may not be among those that answer a later page.
		missing := slices.Concat(all.MissingGroups, answer.MissingGroups)
		slices.Sort(missing)
		all.MissingGroups = slices.Compact(missing)
		if page = answer.NextPage; page == "" {
			return all, lacksFirstSite, nil
		}
	}
}

// A partial answer counts as a failed attempt at first, because the group may be electing a leader, or the node may be
// cut off from it.
func (c *Client) mostCompletePage(
	ctx context.Context, site int, consistency Consistency, request *pb.ListLogsRequest,
) (*pb.ListLogsResponse, *Error) {
	began := time.Now()
	timeout := c.timeout
	if deadline, limited := ctx.Deadline(); limited {
		timeout = min(timeout, deadline.Sub(began))
	}
	list := unary(c, false, func(ctx context.Context, stub pb.LogServiceClient) (*pb.ListLogsResponse, error) {
		return stub.ListLogs(ctx, request)
	})
	isNew := func(group uint32) bool { return !slices.Contains(request.SkipGroups, group) }
	var best *pb.ListLogsResponse
	attempt := func(ctx context.Context, to endpoint) (*pb.ListLogsResponse, *Error) {
		answer, err := list(ctx, to)
		if err != nil {
			return nil, err
		}
		if best == nil || len(answer.MissingGroups) <= len(best.MissingGroups) {
			best = answer
		}
		if slices.ContainsFunc(answer.MissingGroups, isNew) && time.Since(began) < timeout/2 {
			// This kind leads to the next node without ejecting this one.
			return nil, newError(ErrNotLeader, "groups %v did not answer", answer.MissingGroups)
		}
		return best, nil
	}
	listing := listCall(site, request.Prefix, consistency)
	listing.allowPartial = request.AllowPartial
	answer, _, err := perform(ctx, c, listing, attempt)
	if err != nil && err.Retryable && best != nil && ctx.Err() != context.Canceled {
		return best, nil
	}
	return answer, err
}
