package quorate_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"quorate"
	"quorate/quorateadminv1"
)

// Three real nodes on this machine. QUORATE_BIN_DIR names the folder with `quorate-node` and `quorate`.
type realCluster struct {
	t         testing.TB
	binaries  string
	dir       string
	endpoints []string
	launcher  *launcher
	// The names by which the launcher knows the nodes.
	nodes []string
}

const clusterID = "6a5f0c44-93a1-4a5e-9d5a-0a2b3c4d5e6f"

func newRealCluster(t testing.TB) *realCluster {
	t.Helper()
	binaries := os.Getenv("QUORATE_BIN_DIR")
	if binaries == "" {
		t.Skip("QUORATE_BIN_DIR is not set, so there are no real nodes to test with")
	}
	return &realCluster{t: t, binaries: binaries, dir: t.TempDir()}
}

// Starts three nodes with `quorate dev`. They stay up until the test ends.
func startDev(t testing.TB) *realCluster {
	t.Helper()
	c := newRealCluster(t)
	dev := exec.Command(filepath.Join(c.binaries, "quorate"), "dev", "--nodes", "3", "--free-ports", "--output", "json")
	dev.Stderr = os.Stderr
	output, err := dev.StdoutPipe()
	check(t, err)
	check(t, dev.Start())
	t.Cleanup(func() {
		check(t, dev.Process.Signal(syscall.SIGTERM))
		check(t, dev.Wait())
	})
	var addresses struct{ Endpoints []string }
	check(t, json.NewDecoder(output).Decode(&addresses))
	c.endpoints = addresses.Endpoints
	return c
}

// Starts three nodes that the test may kill, and stops them with the test. prepare may change their configuration.
func startNodes(t testing.TB, prepare ...func(*realCluster)) *realCluster {
	t.Helper()
	c := newRealCluster(t)
	options := []string{"--cluster-id", clusterID}
	// Tests need little disk space, but benchmarks measure the default settings.
	if _, isBenchmark := t.(*testing.B); !isBenchmark {
		options = append(options, "--small-files")
	}
	c.launcher = newLauncher(t, c.binaries, c.dir, options...)
	c.endpoints = c.launcher.ask(t, "endpoints")
	c.nodes = []string{"node1", "node2", "node3"}
	for _, prepare := range prepare {
		prepare(c)
	}
	for at := range c.nodes {
		c.start(at)
	}
	return c
}

// Runs the command line and returns what it prints.
func (c *realCluster) quorate(arguments ...string) string {
	c.t.Helper()
	command := exec.Command(filepath.Join(c.binaries, "quorate"), arguments...)
	var problem strings.Builder
	command.Stderr = &problem
	output, err := command.Output()
	if err != nil {
		c.t.Fatalf("quorate %s: %v: %s", strings.Join(arguments, " "), err, problem.String())
	}
	return string(output)
}

func (c *realCluster) start(at int) {
	c.t.Helper()
	c.launcher.ask(c.t, "start", c.nodes[at])
}

// Ends a node: at once with SIGKILL, or in an orderly way with SIGTERM.
func (c *realCluster) end(at int, signal os.Signal) {
	c.t.Helper()
	c.launcher.ask(c.t, "signal", c.nodes[at], strconv.Itoa(int(signal.(syscall.Signal))))
	c.launcher.ask(c.t, "wait", c.nodes[at])
}

func (c *realCluster) client() *quorate.Client {
	c.t.Helper()
	return c.clientWith(quorate.Options{})
}

func (c *realCluster) clientWith(options quorate.Options) *quorate.Client {
	c.t.Helper()
	options.Endpoints, options.Timeout = c.endpoints, time.Minute
	client, err := quorate.New(options)
	check(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

// Ends the leader of a log and starts it again.
func (c *realCluster) replaceLeader(ctx context.Context, client *quorate.Client, log string, signal os.Signal) {
	_, header, err := client.DescribeLog(ctx, log, quorate.Consistency{Level: quorate.Linearizable})
	if err != nil {
		c.t.Errorf("before the leader ended: %v", err)
		return
	}
	leader := int(header.Leader.NodeID) - 1
	c.end(leader, signal)
	// Until there is another one.
	if _, err := client.AppendWith(ctx, log+"-marker", records("ended"), quorate.AppendOptions{}); err != nil {
		c.t.Errorf("after the leader ended: %v", err)
	}
	c.start(leader)
}

func TestRealNodesAppendOnceAndTailInOrderWhileLeadersDie(t *testing.T) {
	cluster := startNodes(t)
	client := cluster.client()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	defer cancel()
	for _, log := range []string{"l", "l-marker"} {
		_, err := client.CreateLog(ctx, log, quorate.CreateOptions{IfAbsent: true})
		check(t, err)
	}
	const callers = 8
	stop := make(chan struct{})
	var writers sync.WaitGroup
	appended := make([]map[string]uint64, callers+1)
	for caller := range callers {
		appended[caller] = map[string]uint64{}
		writers.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				value := fmt.Sprintf("caller %d record %d", caller, n)
				result, err := client.Append(ctx, "l", quorate.Text(value))
				if err != nil {
					t.Errorf("%s: %v", value, err)
					return
				}
				appended[caller][value] = result.FirstOffset
			}
		})
	}
	// One more writer, with many appends in flight.
	appended[callers] = map[string]uint64{}
	writers.Go(func() {
		producer, err := client.NewProducer(ctx, "l", quorate.ProducerOptions{})
		if err != nil {
			t.Error(err)
			return
		}
		for n := 0; ; n += 100 {
			select {
			case <-stop:
				if err := producer.Close(ctx); err != nil {
					t.Error(err)
				}
				return
			default:
			}
			tickets := map[string]*quorate.Ticket{}
			for m := range 100 {
				value := fmt.Sprintf("producer record %d", n+m)
				if tickets[value], err = producer.Append(ctx, quorate.Text(value)); err != nil {
					t.Errorf("%s: %v", value, err)
					return
				}
			}
			for value, ticket := range tickets {
				result, err := ticket.Wait(ctx)
				if err != nil {
					t.Errorf("%s: %v", value, err)
					return
				}
				appended[callers][value] = result.FirstOffset
			}
		}
	})
	tailed := make(chan []string, 1)
	tailer, err := client.Tail(ctx, "l", quorate.TailOptions{From: quorate.FromOffset(0)})
	check(t, err)
	go func() {
		seen := []string{}
		for record, err := range tailer.All(ctx) {
			if err != nil {
				t.Errorf("the tail ended after %d records: %v", len(seen), err)
				break
			}
			if record.Offset != uint64(len(seen)) {
				t.Errorf("the tail has offset %d after %d records", record.Offset, len(seen))
				break
			}
			if string(record.Value) == "the end" {
				break
			}
			seen = append(seen, string(record.Value))
		}
		tailed <- seen
	}()
	for _, signal := range []os.Signal{os.Kill, syscall.SIGTERM, os.Kill} {
		cluster.replaceLeader(ctx, client, "l", signal)
	}
	close(stop)
	writers.Wait()
	_, err = client.Append(ctx, "l", quorate.Text("the end"))
	check(t, err)
	seen := <-tailed
	acknowledged := 0
	for _, results := range appended {
		for value, offset := range results {
			acknowledged++
			if offset >= uint64(len(seen)) || seen[offset] != value {
				t.Fatalf("%q was acknowledged with offset %d, which the tail does not show", value, offset)
			}
		}
	}
	// Each was acknowledged once with an offset of its own, so there are no others if the numbers agree.
	if acknowledged != len(seen) {
		slices.Sort(seen)
		t.Errorf("%d records were acknowledged, but the log has %d, of which %d differ", acknowledged, len(seen),
			len(slices.Compact(seen)))
	}
	t.Logf("%d records, each once and in order", len(seen))
}

func TestRealNodesServeEveryCall(t *testing.T) {
	cluster := startDev(t)
	client := cluster.client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	created, err := client.CreateLog(ctx, "{t}/a", quorate.CreateOptions{
		ReadLevel: quorate.ReadLevel{Level: quorate.Bounded, MaxStaleness: 2 * time.Second},
	})
	check(t, err)
	if !created.New || created.ReadLevel.MaxStaleness != 2*time.Second {
		t.Errorf("%+v", created)
	}
	_, err = client.CreateLog(ctx, "{t}/a", quorate.CreateOptions{})
	expectFailure(t, err, quorate.ErrLogExists, quorate.EffectNone)
	_, err = client.CreateLog(ctx, "{t}/b", quorate.CreateOptions{})
	check(t, err)

	both, err := client.AppendMulti(ctx,
		quorate.AppendPart{Log: "{t}/a", Records: records("0", "1")},
		quorate.AppendPart{Log: "{t}/b", Records: records("x")})
	check(t, err)
	if both[0].NextOffset != 2 || both[1].NextOffset != 1 {
		t.Errorf("%+v", both)
	}
	deletion := quorate.Record{Key: []byte("k"), Deleted: true}
	_, err = client.AppendWith(ctx, "{t}/b", []quorate.Record{deletion}, quorate.AppendOptions{})
	check(t, err)
	full := quorate.Record{
		Value: []byte("2"), Key: []byte("k"), Headers: []quorate.Header{{Name: "trace", Value: []byte("7")}},
	}
	appended, err := client.AppendWith(ctx, "{t}/a", []quorate.Record{full, deletion},
		quorate.AppendOptions{ExpectedOffset: &both[0].NextOffset, Incarnation: created.Incarnation})
	check(t, err)
	_, err = client.AppendWith(ctx, "{t}/a", records("no"), quorate.AppendOptions{ExpectedOffset: &both[0].NextOffset})
	expectFailure(t, err, quorate.ErrOffsetMismatch, quorate.EffectNone)

	// Each node shows it, because the read requires it.
	for range 3 {
		reader, err := client.WithRoute(quorate.RouteAny).Read(ctx, "{t}/a", quorate.ReadOptions{
			From:        quorate.FromOffset(2),
			Consistency: quorate.Consistency{Level: quorate.Eventual, AtLeast: []quorate.Position{appended.Position}},
		})
		check(t, err)
		found := []quorate.ReadRecord{}
		for record, err := range reader.All(ctx) {
			check(t, err)
			found = append(found, record)
		}
		if len(found) != 2 || string(found[0].Key) != "k" || found[0].Headers[0].Name != "trace" || !found[1].Deleted {
			t.Fatalf("%+v", found)
		}
		if found[0].Batch.Records != 2 || found[0].Batch.Producer == (quorate.ProducerID{}) || found[0].Time.IsZero() {
			t.Errorf("%+v", found[0].Batch)
		}
	}

	fenced, err := client.Fence(ctx, "{t}/a", quorate.FenceOptions{})
	check(t, err)
	_, err = client.Append(ctx, "{t}/a", quorate.Text("no"))
	expectFailure(t, err, quorate.ErrFenced, quorate.EffectNone)
	producer, err := client.NewProducer(ctx, "{t}/a", quorate.ProducerOptions{
		WriterEpoch: fenced.WriterEpoch, ID: quorate.NewProducerID(),
	})
	check(t, err)
	ticket, err := producer.Append(ctx, quorate.Text("4"))
	check(t, err)
	check(t, producer.Close(ctx))
	result, err := ticket.Wait(ctx)
	check(t, err)
	if result.FirstOffset != fenced.NextOffset {
		t.Errorf("%+v after %+v", result, fenced)
	}
	known, err := client.EndProducer(ctx, "{t}/a", producer.ID(), quorate.ChangeOptions{})
	check(t, err)
	if !known {
		t.Error("the log did not know the producer")
	}

	info, err := client.SetReadLevel(ctx, "{t}/a", quorate.ReadLevel{Level: quorate.Eventual},
		quorate.ChangeOptions{Incarnation: created.Incarnation})
	check(t, err)
	if info.ReadLevel.Level != quorate.Eventual || info.WriterEpoch != fenced.WriterEpoch {
		t.Errorf("%+v", info)
	}
	start, err := client.TrimLog(ctx, "{t}/a", 3, quorate.ChangeOptions{})
	check(t, err)
	if start != 3 {
		t.Errorf("the log starts at %d", start)
	}
	session := client.NewSession()
	_, err = session.Append(ctx, "{t}/b", quorate.Text("y"))
	check(t, err)
	info, _, err = session.DescribeLog(ctx, "{t}/b", quorate.Consistency{})
	check(t, err)
	if info.NextOffset != 3 {
		t.Errorf("%+v", info)
	}
	// What the session has seen of a deleted log does not keep it from reading others.
	check(t, client.DeleteLog(ctx, "{t}/b", quorate.ChangeOptions{}))
	reader, err := session.Read(ctx, "{t}/a", quorate.ReadOptions{})
	check(t, err)
	reader.Close()
	names := []string{}
	for log, err := range client.Logs(ctx, "{t}/", quorate.Consistency{}) {
		check(t, err)
		names = append(names, log.Name)
	}
	if !slices.Equal(names, []string{"{t}/a"}) {
		t.Errorf("%q", names)
	}
}

// The steps of the manual's page about security.
func TestRealNodesKnowTheirCallers(t *testing.T) {
	var certificates string
	file := func(name string) string { return filepath.Join(certificates, name) }
	cluster := startNodes(t, func(c *realCluster) {
		certificates = filepath.Join(c.dir, "certs")
		c.quorate("cert", "init", "--dir", certificates, "--cluster-id", clusterID)
		c.quorate("cert", "client", "root", "--dir", certificates)
		for node := 1; node <= 3; node++ {
			// An address that is not the one that is called: the certificate names the node.
			c.quorate("cert", "node", strconv.Itoa(node), "--address", "node.example", "--dir", certificates)
			config := filepath.Join(c.dir, fmt.Sprintf("node%d.toml", node))
			text, err := os.ReadFile(config)
			check(t, err)
			secured := string(text)
			secured += "\n[auth]\nadministrators = [\"root\"]\n\n[tls]\n"
			secured += fmt.Sprintf("certificate = %q\n", file(fmt.Sprintf("node-%d.pem", node)))
			secured += fmt.Sprintf("key = %q\nca = %q\n", file(fmt.Sprintf("node-%d.key", node)), file("ca.pem"))
			check(t, os.WriteFile(config, []byte(secured), 0o600))
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	root := cluster.clientWith(quorate.Options{
		CAFile: file("ca.pem"), CertificateFile: file("client-root.pem"), KeyFile: file("client-root.key"),
	})
	_, err := root.CreateLog(ctx, "orders", quorate.CreateOptions{})
	check(t, err)

	asRoot := func(arguments ...string) string {
		return cluster.quorate(append([]string{
			"--endpoints", strings.Join(cluster.endpoints, ","), "--ca", file("ca.pem"),
			"--certificate", file("client-root.pem"), "--key", file("client-root.key"),
		}, arguments...)...)
	}
	asRoot("access", "add", "billing", "--allow", "append:orders")
	token := write(t, file("token"), []byte(asRoot("access", "token", "billing")))
	billing := cluster.clientWith(quorate.Options{CAFile: file("ca.pem"), TokenFile: token})
	_, err = billing.Append(ctx, "orders", quorate.Text("a"))
	check(t, err)
	_, err = billing.Read(ctx, "orders", quorate.ReadOptions{})
	expectFailure(t, err, quorate.ErrNotAllowed, quorate.EffectNone)

	nobody := cluster.clientWith(quorate.Options{CAFile: file("ca.pem")})
	_, err = nobody.AppendWith(ctx, "orders", records("b"), quorate.AppendOptions{})
	expectFailure(t, err, quorate.ErrNotAuthenticated, quorate.EffectNone)

	// Administration uses the same certificates and tokens.
	getAccess := func(client *quorate.Client) (*quorateadminv1.GetAccessResponse, error) {
		connection, err := client.Connection(cluster.endpoints[0])
		check(t, err)
		return quorateadminv1.NewAdminServiceClient(connection).GetAccess(ctx, &quorateadminv1.GetAccessRequest{})
	}
	access, err := getAccess(root)
	check(t, err)
	if access.Caller != "root" {
		t.Errorf("%v", access)
	}
	_, err = getAccess(billing)
	expectFailure(t, err, quorate.ErrNotAllowed, quorate.EffectNone)
	_, err = getAccess(nobody)
	expectFailure(t, err, quorate.ErrNotAuthenticated, quorate.EffectNone)
}

func TestRealNodesTakeAndReturnPackedBatches(t *testing.T) {
	client := startDev(t).client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := client.CreateLog(ctx, "l", quorate.CreateOptions{})
	check(t, err)
	// Larger than the encoder's window. The first append of each kind travels plain.
	value := strings.Repeat(`{"paid":true}`, 60_000)
	for range 2 {
		_, err = client.Append(ctx, "l", records(value)...)
		check(t, err)
		_, err = client.AppendMulti(ctx, quorate.AppendPart{Log: "l", Records: records(value)})
		check(t, err)
	}
	reader, err := client.Read(ctx, "l", quorate.ReadOptions{})
	check(t, err)
	var intact []bool
	for record, err := range reader.All(ctx) {
		check(t, err)
		intact = append(intact, string(record.Value) == value)
	}
	if len(intact) != 4 || slices.Contains(intact, false) {
		t.Errorf("intact: %v", intact)
	}
}
