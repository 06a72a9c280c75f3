package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"quorate"
)

// Starts two sites of one node each. The link dr mirrors the logs {a}/in and {a}/out from the first, and has no runner.
func startSites(t *testing.T) (eu, us *realCluster) {
	start := func(id string) *realCluster {
		c := newRealCluster(t)
		c.launcher = newLauncher(t, c.binaries, c.dir, "--nodes", "1", "--small-files", "--cluster-id", id+clusterID[1:])
		c.endpoints = c.launcher.ask(t, "endpoints")
		c.nodes = []string{"node1"}
		c.start(0)
		c.launcher.ask(t, "ready", "node1")
		check(t, os.WriteFile(c.profile(), fmt.Appendf(nil, "endpoints = [%q]", c.endpoints[0]), 0o600))
		return c
	}
	eu = start("a")
	us = start("b")
	eu.at("log", "create", "{a}/in")
	eu.at("log", "create", "{a}/out")
	us.at("mirror", "create", "dr", "--from", eu.profile(), "--logs", "{a}/*")
	return eu, us
}

func (c *realCluster) profile() string { return filepath.Join(c.dir, "profile.toml") }

func (c *realCluster) at(arguments ...string) string {
	c.t.Helper()
	return c.quorate(append(arguments, "--no-env", "--profile", c.profile(), "--timeout", "1m")...)
}

func (c *realCluster) clientWithSite(other *realCluster) *quorate.Client {
	return c.clientWith(quorate.Options{OtherSites: []quorate.Site{{Endpoints: other.endpoints}}})
}

func TestRealSitesAreFollowedByAppendsSessionsTailsAndClaims(t *testing.T) {
	eu, us := startSites(t)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	defer cancel()
	client := us.clientWithSite(eu)
	session := client.NewSession()
	consumer, err := client.Consume(ctx, "{a}/in", "work", quorate.ConsumeOptions{})
	check(t, err)
	tailer, err := session.Tail(ctx, "{a}/out", quorate.TailOptions{})
	check(t, err)
	from, to := eu, us
	for round := range 3 {
		record := quorate.Text(strconv.Itoa(round))
		_, err := session.Append(ctx, "{a}/in", record)
		check(t, err)
		delivery, err := consumer.Next(ctx)
		check(t, err)
		to.at("mirror", "switch", "dr", "--from", from.profile())
		if round == 2 {
			from.end(0, syscall.SIGKILL)
		}
		_, err = delivery.Append(ctx, quorate.AppendPart{Log: "{a}/out", Records: []quorate.Record{record}})
		check(t, err)
		result, err := tailer.Next(ctx)
		check(t, err)
		info, _, err := session.DescribeLog(ctx, "{a}/in", quorate.Consistency{})
		check(t, err)
		if result.Offset != uint64(round) || info.NextOffset != uint64(round+1) {
			t.Fatalf("round %d: result %d of %d records", round, result.Offset, info.NextOffset)
		}
		from, to = to, from
	}
	if results := us.at("read", "{a}/out"); results != "0\n1\n2\n" {
		t.Fatalf("the results are %q", results)
	}
}

func TestRealPromotionIsFollowedOnlyByANewClient(t *testing.T) {
	eu, us := startSites(t)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	defer cancel()
	us.at("mirror", "switch", "dr", "--from", eu.profile())
	running := us.clientWithSite(eu)
	_, err := running.Append(ctx, "{a}/in", quorate.Text("lost"))
	check(t, err)
	eu.at("mirror", "promote", "dr", "--force")
	for err == nil {
		_, err = running.Append(ctx, "{a}/in", quorate.Text("lost"))
	}
	if !errors.Is(err, quorate.ErrLogRecreated) {
		t.Fatal(err)
	}
	_, err = us.clientWithSite(eu).Append(ctx, "{a}/in", quorate.Text("kept"))
	check(t, err)
	if kept := eu.at("read", "{a}/in"); kept != "kept\n" {
		t.Fatalf("the promoted site has %q", kept)
	}
	// The fork does not keep a later session from following a planned switch.
	eu.at("mirror", "rejoin", "dr", "--from", us.profile(), "--save-lost", filepath.Join(us.dir, "lost"))
	session := us.clientWithSite(eu).NewSession()
	_, err = session.Append(ctx, "{a}/in", quorate.Text("later"))
	check(t, err)
	us.at("mirror", "switch", "dr", "--from", eu.profile())
	eu.end(0, syscall.SIGKILL)
	_, _, err = session.DescribeLog(ctx, "{a}/in", quorate.Consistency{})
	check(t, err)
}

func TestRealSitesListEachLogAsItsWriterHasIt(t *testing.T) {
	eu, us := startSites(t)
	eu.at("log", "create", "local")
	us.at("mirror", "switch", "dr", "--from", eu.profile())
	us.at("log", "create", "{a}/new")
	client := eu.clientWithSite(us)
	expect := func(want string) {
		t.Helper()
		names := ""
		for log, err := range client.Logs(t.Context(), "", quorate.Consistency{Level: quorate.Linearizable}) {
			check(t, err)
			if log.Name[0] != '_' {
				names += log.Name + " "
			}
		}
		if names != want {
			t.Fatalf("listed %q instead of %q", names, want)
		}
	}
	expect("local {a}/in {a}/new {a}/out ")
	eu.end(0, syscall.SIGKILL)
	listed, err := client.AvailableLogs(t.Context(), "{", quorate.Consistency{})
	check(t, err)
	if len(listed.Logs) != 3 || !listed.LacksFirstSite {
		t.Fatalf("expected the three linked logs, and a lacking site: %+v", listed)
	}
	brief, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	for log, err := range client.Logs(brief, "", quorate.Consistency{}) {
		if err == nil {
			t.Fatalf("a list that can't be complete has %s", log.Name)
		}
	}
}

func TestCallAfterATimeoutBeginsAtAnotherNode(t *testing.T) {
	silent := func(ctx context.Context, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	nodes := []string{"http://127.0.0.1:1", "http://127.0.0.1:2"}
	client, err := quorate.New(quorate.Options{
		Endpoints: nodes, Timeout: 50 * time.Millisecond, ConnectTimeout: time.Minute, DialContext: silent,
	})
	check(t, err)
	defer client.Close()
	for _, node := range nodes {
		_, err := client.CreateLog(t.Context(), "l", quorate.CreateOptions{})
		if failure := new(quorate.Error); !errors.As(err, &failure) || failure.Endpoint != node {
			t.Fatalf("expected a timeout at %s: %v", node, err)
		}
	}
}

func TestRealDeletedLinkLeavesANewClientWithTheLastWriter(t *testing.T) {
	eu, us := startSites(t)
	us.at("mirror", "switch", "dr", "--from", eu.profile())
	us.at("mirror", "delete", "dr", "--from", eu.profile(), "--keep-copies")
	_, err := eu.clientWithSite(us).Append(t.Context(), "{a}/in", quorate.Text("new"))
	check(t, err)
	if old, last := eu.at("read", "{a}/in"), us.at("read", "{a}/in"); old != "" || last != "new\n" {
		t.Fatalf("the first site has %q, and the last writer %q", old, last)
	}
}
