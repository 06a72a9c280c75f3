package quorate

import (
	"cmp"
	"context"
	"slices"
	"strings"

	pb "quorate/internal/quoratev1"
)

// One page of logs. It shows each log as its writing site has it, so it may merge the pages of several sites. Its
// token is the last name, and so is valid at every site. `lacksFirstSite` is as in [AvailableLogs].
func (c *Client) listPage(
	ctx context.Context, consistency Consistency, request *pb.ListLogsRequest,
) (page *pb.ListLogsResponse, lacksFirstSite bool, err *Error) {
	if c.surveyor == nil {
		page, err = c.mostCompletePage(ctx, 0, consistency, request)
		return page, false, err
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	c.awaitSites(ctx)
	for {
		asked, lacksFirstSite := c.sitesToList(request.Prefix, request.AllowPartial)
		page, err := c.mergedPage(ctx, asked, consistency, request)
		// Otherwise a site has gone down, or has taken over some logs.
		current, _ := c.sitesToList(request.Prefix, request.AllowPartial)
		if ctx.Err() != nil || slices.Equal(asked, current) {
			return page, lacksFirstSite, err
		}
	}
}

// The sites to ask, sorted. The first one has the logs outside the links, and only a partial listing leaves it out
// while it is down.
func (c *core) sitesToList(prefix string, allowPartial bool) (asked []int, lacksFirstSite bool) {
	allLinked := false
	for _, pattern := range c.surveyor.patterns() {
		stem, isWildcard := strings.CutSuffix(strings.TrimSuffix(pattern, "/#"), "*")
		if strings.HasPrefix(stem, prefix) || strings.HasPrefix(prefix, stem) {
			asked = append(asked, c.surveyor.locate(stem, routineSurvey).site)
		}
		allLinked = allLinked || isWildcard && strings.HasPrefix(prefix, stem)
	}
	// No link includes the internal logs, but each site has its own, so they are never missed.
	isInternal := strings.HasPrefix(prefix, "_")
	needsFirst := !allLinked || isInternal || prefix == ""
	answers := func(one contact) bool { return !one.asked.IsZero() && one.problem == nil }
	if first := max(slices.IndexFunc(c.surveyor.snapshot(), answers), 0); len(asked) == 0 || first == 0 && needsFirst {
		asked = append(asked, first)
	}
	lacksFirstSite = !allLinked && !isInternal && !slices.Contains(asked, 0)
	if lacksFirstSite && !allowPartial {
		asked = append(asked, 0)
	}
	slices.Sort(asked)
	return slices.Compact(asked), lacksFirstSite && allowPartial
}

func (c *Client) mergedPage(
	ctx context.Context, asked []int, consistency Consistency, request *pb.ListLogsRequest,
) (*pb.ListLogsResponse, *Error) {
	merged := &pb.ListLogsResponse{}
	for _, site := range asked {
		page, err := c.mostCompletePage(ctx, site, consistency, request)
		if err != nil {
			return nil, err
		}
		for _, log := range page.Logs {
			owner, err := c.chooseSite(readCall(log.Name, consistency))
			if err != nil {
				return nil, err
			}
			if owner == site {
				merged.Logs = append(merged.Logs, log)
			}
		}
		merged.MissingGroups = append(merged.MissingGroups, page.MissingGroups...)
		if page.NextPage != "" && (merged.NextPage == "" || page.NextPage < merged.NextPage) {
			merged.NextPage = page.NextPage
		}
	}
	// Past the end of the shortest page, that site's logs are unknown.
	merged.Logs = slices.DeleteFunc(merged.Logs, func(log *pb.LogInfo) bool {
		return merged.NextPage != "" && log.Name > merged.NextPage
	})
	slices.SortFunc(merged.Logs, func(a, b *pb.LogInfo) int { return cmp.Compare(a.Name, b.Name) })
	return merged, nil
}
