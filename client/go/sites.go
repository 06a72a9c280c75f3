package quorate

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	pb "quorate/internal/quoratev1"
)

// Site is a further site in [Options.OtherSites]. Its fields are like those of [Options]. Without CAFile, or without
// credentials, it gets those of the first site.
type Site struct {
	Endpoints       []string
	CAFile          string
	CertificateFile string
	KeyFile         string
	TokenFile       string
}

func (s Site) within(options Options) Options {
	options.Endpoints = s.Endpoints
	options.CAFile = cmp.Or(s.CAFile, options.CAFile)
	if s.CertificateFile != "" || s.KeyFile != "" || s.TokenFile != "" {
		options.CertificateFile = s.CertificateFile
		options.KeyFile = s.KeyFile
		options.TokenFile = s.TokenFile
	}
	return options
}

// The way to one cluster. An endpoint knows its site, so a switch looks like a change of leader to the loops that
// retry: they steer before an attempt, and review its error.
type site struct {
	routing     *routing
	connections *connections
}

func (c *core) siteOf(at endpoint) site { return c.sites[at.site] }

func (c *core) addSite(options Options) *Error {
	if len(options.Endpoints) == 0 {
		return newError(ErrInvalid, "a client needs the address of at least one node")
	}
	security, err := openSecurity(options)
	if err != nil {
		return err
	}
	endpoints := make([]endpoint, len(options.Endpoints))
	for at, address := range options.Endpoints {
		if endpoints[at], err = parseEndpoint(address, options.CAFile != ""); err != nil {
			return err
		}
		endpoints[at].site = len(c.sites)
		if err := security.check(endpoints[at]); err != nil {
			return err
		}
	}
	connections := newConnections(security, options)
	connections.guard = newGuard(c, endpoints)
	c.sites = append(c.sites, site{newRouting(endpoints, options.Zone), connections})
	return nil
}

// Whether calls about a log depend on the roles of sites. Each site has its own audit log and Kafka registry.
func (c *core) follows(log string) bool {
	return c.surveyor != nil && log != "_quorate/audit" && !strings.HasPrefix(log, "_kafka/")
}

// Waits for the roles of the sites, unless they are known. A silent site leaves the call half of its time.
func (c *core) awaitSites(ctx context.Context) {
	if c.surveyor == nil {
		return
	}
	left := c.timeout
	if deadline, limited := ctx.Deadline(); limited {
		left = time.Until(deadline)
	}
	c.surveyor.settle(ctx, time.Now().Add(left/2))
}

// Waits until a site writes the log. Only the context limits that.
func (c *core) awaitWriter(ctx context.Context, log string) *Error {
	c.awaitSites(ctx)
	for {
		_, err := c.chooseSite(writeCall(log, true))
		if err == nil || !err.Retryable {
			return err
		}
		if !c.sleep(ctx, urgentSurvey) {
			if c.root.Err() != nil {
				return closedError()
			}
			return explained(ctx, err, err)
		}
	}
}

// The index of the site for a call. After an error, no attempt may be made.
func (c *core) chooseSite(call call) (int, *Error) {
	if call.listing {
		if c.surveyor == nil {
			return call.site, nil
		}
		if asked, _ := c.sitesToList(call.log, call.allowPartial); !slices.Contains(asked, call.site) {
			return call.site, newError(ErrUnavailable, "the site is down, or has stopped writing these logs")
		}
		return call.site, nil
	}
	if !c.follows(call.log) {
		return 0, nil
	}
	found := c.surveyor.locate(call.log, routineSurvey)
	switch {
	case found.promoted:
		return 0, newError(ErrLogRecreated, "a site of link %q was promoted by force, so log %q may lack records that "+
			"this client has written or read. Restart the application to continue there", found.link, call.log)
	case found.paused && call.requested == nil:
		err := newError(ErrReadOnly, "log %q is read-only until link %q has a writing site that this client can use",
			call.log, found.link)
		for _, one := range c.surveyor.snapshot() {
			if one.problem != nil {
				err.Message += "; one site can't be used: " + one.problem.Error()
			}
		}
		err.Retryable = true
		return 0, err
	}
	return found.site, nil
}

// Where the first attempt at a site goes.
func (c *Client) firstChoice(site int, call call) endpoint {
	routing := c.sites[site].routing
	if call.requested != nil {
		return c.reader(routing, call.log, *call.requested, nil)
	}
	return routing.writer(call.log)
}

// Replaces the endpoint if there is none yet, or if the call belongs at another site.
func (c *Client) steer(call call, to *endpoint) *Error {
	site, err := c.chooseSite(call)
	if to.hostPort == "" || err == nil && site != to.site {
		*to = c.firstChoice(site, call)
	}
	*to = c.siteOf(*to).connections.guard.balancer.reachable(*to)
	return err
}

// Whether a stream should be opened again, because it is at the wrong site.
func (c *core) hasLeft(call call, at endpoint) bool {
	site, err := c.chooseSite(call)
	return err != nil || site != at.site
}

// Makes the error of an attempt retryable if another site may accept the call, or this one later.
func (c *core) review(log string, began time.Time, err *Error) *Error {
	if err == nil || !c.follows(log) || !err.Retryable && err.Kind != ErrReadOnly {
		return err
	}
	// In this order, so that a survey can't end unnoticed between the two.
	unsure := c.surveyor.snapshot()[0].asked.Before(began)
	linked := c.surveyor.locate(log, urgentSurvey).link != ""
	reviewed := *err
	reviewed.Retryable = err.Retryable || unsure || linked
	return &reviewed
}

// A mirror accepts cursors of its own. A worker that follows the writing site must not use one there, or both sites
// would hand out the same records. The leader has just applied a change, so its own state is recent enough.
func (c *Client) checkWrites(ctx context.Context, leader endpoint, log string) *Error {
	request := &pb.DescribeLogRequest{Name: log, Consistency: Consistency{Level: Eventual}.toWire()}
	answer, err := unary(c, false, func(ctx context.Context, stub pb.LogServiceClient) (*pb.DescribeLogResponse, error) {
		return stub.DescribeLog(ctx, request)
	})(ctx, leader)
	if link := answer.GetLog().GetMirror(); link != "" {
		return newError(ErrReadOnly, "log %q is a read-only copy here, through link %q", log, link).at(leader)
	}
	return err
}

// An attempt that may create a cursor. It fails if the site turns out to be sealed, and is repeated at the other one.
func atWriter[T any](
	c *Client, log string, attempt func(context.Context, endpoint) (T, *Error),
) func(context.Context, endpoint) (T, *Error) {
	return func(ctx context.Context, to endpoint) (T, *Error) {
		answer, err := attempt(ctx, to)
		if err == nil && c.follows(log) {
			if err = c.checkWrites(ctx, to, log); err != nil {
				err = err.withEffect(EffectUnknown)
			}
		}
		return answer, err
	}
}

func (c *Client) claimAttempt(request *pb.ClaimRequest) func(context.Context, endpoint) (*pb.ClaimResponse, *Error) {
	plain := unary(c, true, func(ctx context.Context, stub pb.LogServiceClient) (*pb.ClaimResponse, error) {
		return stub.Claim(ctx, request)
	})
	if request.Create == nil || !c.follows(request.Log) {
		return plain
	}
	ifPresent := proto.CloneOf(request)
	ifPresent.Create = nil
	return func(ctx context.Context, to endpoint) (*pb.ClaimResponse, *Error) {
		if answer, err := c.claimAttempt(ifPresent)(ctx, to); err == nil || err.Kind != ErrCursorNotFound {
			return answer, err
		}
		if err := c.checkWrites(ctx, to, request.Log); err != nil {
			return nil, err
		}
		return atWriter(c, request.Log, plain)(ctx, to)
	}
}
