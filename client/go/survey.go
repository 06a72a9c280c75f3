package quorate

import (
	"context"
	"slices"
	"sync"
	"time"

	admin "quorate/quorateadminv1"
)

const (
	// The pause between two surveys of a site while calls succeed.
	routineSurvey = time.Second
	// The same while calls fail. It adds to the writers' pause in a switch.
	urgentSurvey = 100 * time.Millisecond
	// A call waits for a survey if the last one is older than this.
	surveyOutdated = 5 * time.Second
	// A survey asks this many nodes at once, because one may be silent or behind.
	nodesAsked = 5
)

// The surveys of one site.
type contact struct {
	running bool
	// When the last complete one began.
	asked time.Time
	// Why no node has answered it.
	problem *Error
}

// Asks the sites for their links. Only calls start a survey, so an idle client sends nothing.
type surveyor struct {
	client *core

	mu       sync.Mutex
	roles    roles
	contacts []contact
	// nil for a site that has not answered yet.
	clusterIDs [][]byte
	// Closed and replaced after each survey.
	surveyed chan struct{}
}

func newSurveyor(client *core) *surveyor {
	count := len(client.sites)
	return &surveyor{
		client: client, contacts: make([]contact, count), clusterIDs: make([][]byte, count), surveyed: make(chan struct{}),
	}
}

// Where a log is written, as far as the client knows. Asks the sites again if that is older than pause.
func (s *surveyor) locate(log string, pause time.Duration) location {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refresh(pause)
	return s.roles.choose(log)
}

// The patterns of all known links.
func (s *surveyor) patterns() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refresh(routineSurvey)
	var all []string
	for _, one := range s.roles.all {
		all = append(all, one.link.Patterns...)
	}
	return all
}

// A copy of the state of each site's surveys.
func (s *surveyor) snapshot() []contact {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.contacts)
}

// Waits until the sites have reported recently, so that a stale site is not chosen only because it answers first. A
// site that is down delays only the first calls.
func (s *surveyor) settle(ctx context.Context, until time.Time) {
	isAwaited := func(one contact) bool { return one.problem == nil && time.Since(one.asked) >= surveyOutdated }
	for {
		s.mu.Lock()
		s.refresh(routineSurvey)
		settled := !slices.ContainsFunc(s.contacts, isAwaited)
		surveyed := s.surveyed
		s.mu.Unlock()
		if settled {
			return
		}
		select {
		case <-surveyed:
			continue
		case <-time.After(time.Until(until)):
		case <-ctx.Done():
		case <-s.client.root.Done():
		}
		return
	}
}

// The caller holds the lock.
func (s *surveyor) refresh(pause time.Duration) {
	for site := range s.contacts {
		one := &s.contacts[site]
		// Nodes log refused credentials.
		tooSoon := one.problem != nil && !one.problem.Retryable && time.Since(one.asked) < routineSurvey
		if !one.running && !tooSoon && time.Since(one.asked) >= pause {
			one.running = s.client.spawn(func() { s.survey(site) })
		}
	}
}

// The first answer completes a survey. Later ones still count.
func (s *surveyor) survey(site int) {
	began := time.Now()
	nodes := s.client.sites[site].routing.sample(nodesAsked)
	results := make(chan *Error, len(nodes))
	for _, node := range nodes {
		if !s.client.spawn(func() { results <- s.ask(node) }) {
			results <- closedError()
		}
	}
	var problem *Error
	for range nodes {
		err := <-results
		if err == nil {
			problem = nil
			break
		}
		if problem == nil || !problem.fromNode {
			problem = err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.contacts[site] = contact{asked: began, problem: problem}
	close(s.surveyed)
	s.surveyed = make(chan struct{})
}

func (s *surveyor) ask(to endpoint) *Error {
	ctx, cancel := context.WithTimeout(s.client.root, nameWithin)
	defer cancel()
	node, shown, err := s.client.siteOf(to).connections.reach(ctx, to, false)
	if err != nil {
		return err
	}
	answer, failure := admin.NewAdminServiceClient(node.channel).WhoAmI(shown.onto(ctx), &admin.WhoAmIRequest{})
	if failure != nil {
		return shown.checkRefusal(fromStatus(failure, false, to))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterIDs[to.site] = answer.ClusterId
	s.roles.learnEnded(to.site, answer.EndedLinks, time.Now())
	s.roles.learn(to.site, answer.Links, time.Now())
	s.roles.keepAmong(s.clusterIDs)
	return nil
}
