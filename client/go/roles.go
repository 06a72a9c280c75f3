package quorate

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	admin "quorate/quorateadminv1"
)

// A link counts as deleted when none of a site's nodes has reported it for this long. One node may omit it because it
// is behind.
const linkDeletedAfter = 3 * time.Second

// The latest state of a link at one site.
type role struct {
	site     int
	link     *admin.LinkStatus
	reported time.Time
	// 0 while the link exists. Otherwise its place among the site's deleted links, where the latest has 1.
	ended int
	// Calls went to this site while it was the writer.
	used bool
	// The site was promoted by force after the client had used the other one.
	mayHideLoss bool
}

// Which site writes a log, according to what the sites have reported. No I/O.
//
// A site writes a log if it is the source of all its links that cover the log, and no other site has a later term of
// one of them. A switch opens the new site only after everything was copied, so a client that moves at that moment
// finds all its records, sequences and claims there.
//
// The logs of a deleted link stay with the site that wrote them last. Sites report such links, so that new clients make
// the same choice as those that saw the deletion.
type roles struct {
	all []*role
	// Every site has answered at least once.
	complete bool
}

// Where a log is written.
type location struct {
	site int
	// Empty: no known link covers the log.
	link string
	// No site is known to write it, and this one has a copy.
	paused bool
	// The site may lack records that the client has written or read.
	promoted bool
}

func matchesPattern(pattern, log string) bool {
	if topic, isTopic := strings.CutSuffix(pattern, "/#"); isTopic {
		digits, isBelow := strings.CutPrefix(log, topic+"/")
		number, err := strconv.Atoi(digits)
		return log == topic || isBelow && err == nil && number > 0 && len(digits) <= 4 && strconv.Itoa(number) == digits
	}
	if prefix, isPrefix := strings.CutSuffix(pattern, "*"); isPrefix {
		return strings.HasPrefix(log, prefix)
	}
	return pattern == log
}

func (r *roles) learnLink(site int, link *admin.LinkStatus, ended int, now time.Time) {
	at := slices.IndexFunc(r.all, func(one *role) bool { return one.site == site && one.link.Id == link.Id })
	if at < 0 {
		at = len(r.all)
		r.all = append(r.all, &role{site: site})
	}
	known := r.all[at]
	known.reported = now
	known.ended = ended
	isUsedPeer := func(one *role) bool { return one.site != site && one.link.Id == link.Id && one.used }
	if link.Forced && link.Term > known.link.GetTerm() && slices.ContainsFunc(r.all, isUsedPeer) {
		known.mayHideLoss = true
	}
	if link.Term >= known.link.GetTerm() {
		known.link = link
	}
}

// Adds the deleted links in the answer of one node of a site. The latest is first.
func (r *roles) learnEnded(site int, links []*admin.LinkStatus, now time.Time) {
	for at, link := range links {
		r.learnLink(site, link, at+1, now)
	}
}

// Adds the answer of one node of a site. Answers may arrive in any order.
func (r *roles) learn(site int, links []*admin.LinkStatus, now time.Time) {
	for _, link := range links {
		r.learnLink(site, link, 0, now)
	}
	var kept []*role
	for _, one := range r.all {
		if one.site == site && now.Sub(one.reported) >= linkDeletedAfter {
			if !r.isSource(one) {
				continue
			}
			one.ended = math.MaxInt
		}
		kept = append(kept, one)
	}
	r.all = kept
}

// Forgets the links from further sites to clusters that the client doesn't use. They say nothing about the first
// site's logs of the same names. Neither does a deleted link to such a cluster.
func (r *roles) keepAmong(clusterIDs [][]byte) {
	r.all = slices.DeleteFunc(r.all, func(one *role) bool {
		isPeer := func(id []byte) bool { return id == nil || bytes.Equal(id, one.link.PeerClusterId) }
		return (one.site != 0 || one.ended > 0) && !slices.ContainsFunc(clusterIDs, isPeer)
	})
	r.complete = !slices.ContainsFunc(clusterIDs, func(id []byte) bool { return id == nil })
}

func (r *roles) isSource(one *role) bool {
	isLater := func(other *role) bool { return other.link.Id == one.link.Id && other.link.Term > one.link.Term }
	return one.link.Role == admin.LinkRole_LINK_ROLE_SOURCE && !slices.ContainsFunc(r.all, isLater)
}

// The roles that decide about a log: each site's links that cover it, or else the last that did.
func (r *roles) deciding(log string) []*role {
	var covering []*role
	for _, one := range r.all {
		if slices.ContainsFunc(one.link.Patterns, func(pattern string) bool { return matchesPattern(pattern, log) }) {
			covering = append(covering, one)
		}
	}
	return slices.DeleteFunc(slices.Clone(covering), func(one *role) bool {
		return slices.ContainsFunc(covering, func(other *role) bool { return other.site == one.site && other.ended < one.ended })
	})
}

// Where a call about a log goes. Remembers that the client relies on that site's history.
func (r *roles) choose(log string) location {
	covering := r.deciding(log)
	var writer, latest *role
	for _, one := range covering {
		if one.mayHideLoss {
			return location{site: one.site, link: one.link.Name, promoted: true}
		}
		// A silent site may be the last writer of a deleted link.
		awaitsWriter := one.ended == 0 || !r.complete
		if awaitsWriter && (latest == nil || one.link.Term > latest.link.Term) {
			latest = one
		}
		objects := func(other *role) bool { return other.site == one.site && !r.isSource(other) }
		if !slices.ContainsFunc(covering, objects) && (writer == nil || writer.ended > 0 && one.ended == 0) {
			writer = one
		}
	}
	switch {
	case writer == nil && latest == nil:
		return location{}
	case writer == nil:
		// The site that was sealed last has the most records.
		return location{site: latest.site, link: latest.link.Name, paused: true}
	}
	for _, one := range covering {
		one.used = one.used || one.site == writer.site
	}
	return location{site: writer.site, link: writer.link.Name}
}
