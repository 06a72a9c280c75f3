package quorate_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"quorate"
)

var (
	linearizable = quorate.Consistency{Level: quorate.Linearizable}
	eventual     = quorate.Consistency{Level: quorate.Eventual}
)

// Real nodes, and a table that belongs to one test.
type tableTest struct {
	*testing.T
	ctx     context.Context
	cluster *realCluster
	client  *quorate.Client
	name    string
	table   *quorate.Table
}

func TestRealNodesKeepTables(t *testing.T) {
	cluster := startDev(t)
	client := cluster.client()
	for name, test := range map[string]func(tableTest){
		"rows": checkRows, "conditions": checkKeyConditions, "atomic": checkAtomicWrites, "limits": checkTableLimits,
		"sessions": checkTableSessions, "lost-answer": checkLostAnswer, "scans": checkScans, "ordinary": checkOrdinaryLogs,
		"follower": checkFollower, "reconnection": checkFollowerReconnects, "cache": checkCache, "outage": checkCacheOutage,
		"cached-expiry": checkCacheExpiry,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			name := "{" + name + "}"
			given := tableTest{t, ctx, cluster, client, name, client.Table(name)}
			given.create(name)
			test(given)
		})
	}
}

func (t tableTest) until(condition func() bool) {
	t.Helper()
	for !condition() {
		check(t, t.ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
}

func (t tableTest) create(name string) {
	t.Helper()
	_, err := t.client.CreateTable(t.ctx, name, quorate.CreateOptions{IfAbsent: true}, quorate.TableLimits{})
	check(t, err)
}

// Writes "KEY=VALUE" and deletes "KEY", all in one step.
func (t tableTest) write(changes ...string) quorate.Appended {
	t.Helper()
	var all []quorate.Record
	for _, change := range changes {
		if key, value, put := strings.Cut(change, "="); put {
			all = append(all, quorate.Put(key, []byte(value)))
		} else {
			all = append(all, quorate.Delete(key))
		}
	}
	appended, err := t.table.Write(t.ctx, all, quorate.AppendOptions{})
	check(t, err)
	return appended
}

func shown(rows ...quorate.Row) string {
	var all []string
	for _, row := range rows {
		if row.Deleted {
			all = append(all, fmt.Sprintf("-%s@%d", row.Key, row.Offset))
		} else {
			all = append(all, fmt.Sprintf("%s=%s@%d", row.Key, row.Value, row.Offset))
		}
	}
	return strings.Join(all, " ")
}

func (t tableTest) equal(found, expected any) {
	t.Helper()
	if found != expected {
		t.Fatalf("%v, expected %v", found, expected)
	}
}

func (t tableTest) expectScan(options quorate.ScanOptions, expected string) {
	t.Helper()
	scanner, err := t.table.Scan(t.ctx, options)
	check(t, err)
	var rows []quorate.Row
	for row, err := range scanner.All(t.ctx) {
		check(t, err)
		rows = append(rows, row)
	}
	t.equal(shown(rows...), expected)
}

// The network between one client and the nodes.
type network struct {
	mu      sync.Mutex
	open    []net.Conn
	offline bool
	// The connection that first sends these bytes receives nothing more.
	deafAfter atomic.Pointer[[]byte]
}

type wire struct {
	net.Conn
	network *network
	deaf    atomic.Bool
}

func (n *network) dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.offline {
		return nil, errors.New("scripted: the network is down")
	}
	connection, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	n.open = append(n.open, connection)
	return &wire{Conn: connection, network: n}, nil
}

// Breaks all connections.
func (n *network) cut(offline bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, connection := range n.open {
		// The only error is that the client has closed it.
		_ = connection.Close()
	}
	n.open, n.offline = nil, offline
}

func (w *wire) Write(sent []byte) (int, error) {
	if marker := w.network.deafAfter.Load(); marker != nil && bytes.Contains(sent, *marker) {
		w.network.deafAfter.Store(nil)
		w.deaf.Store(true)
	}
	return w.Conn.Write(sent)
}

func (w *wire) Read(received []byte) (int, error) {
	for {
		if size, err := w.Conn.Read(received); err != nil || !w.deaf.Load() {
			return size, err
		}
	}
}

// The same table through another client.
func (t tableTest) through(network *network) *quorate.Table {
	return t.cluster.clientWith(quorate.Options{DialContext: network.dial}).Table(t.name)
}

func checkRows(t tableTest) {
	t.write("a=1", "b=2", "=empty", "\xff\x00=binary", "a=3", "b")
	record := quorate.Put("h", nil)
	record.Headers = quorate.TextHeaders(map[string]string{"trace": "7"})
	appended, err := t.table.Write(t.ctx, []quorate.Record{record}, quorate.AppendOptions{})
	check(t, err)
	for _, consistency := range []quorate.Consistency{
		{},
		{Level: quorate.Eventual, Bookmark: appended.Bookmark()},
		{Level: quorate.Bounded, MaxStaleness: time.Minute, AtLeast: []quorate.Position{appended.Position}},
	} {
		many, err := t.table.GetMany(t.ctx, []string{"\xff\x00", "b", "a", ""}, consistency)
		check(t, err)
		t.equal(shown(many.Rows...), "\xff\x00=binary@3 a=3@4 =empty@2")
		t.equal(many.Header.Bookmark(), appended.Bookmark())
	}
	found, err := t.table.Get(t.ctx, "h", linearizable)
	check(t, err)
	t.equal(headersOf(found.Row.Record), headersOf(record))
	t.equal(found.Row.Time, appended.Time)
	found, err = t.table.Get(t.ctx, "b", linearizable)
	check(t, err)
	t.equal(found.Row == nil, true)

	other := t.table.WithIncarnation(appended.Incarnation + 1)
	_, err = other.Get(t.ctx, "a", linearizable)
	expectFailure(t.T, err, quorate.ErrLogRecreated, quorate.EffectNone)
	_, err = other.Put(t.ctx, "a", nil)
	t.refused(err, quorate.ErrLogRecreated)
	_, err = t.table.Put(t.ctx, strings.Repeat("k", 4097), nil)
	t.refused(err, quorate.ErrInvalid)
}

// The effect is unknown instead of none if an attempt before the refusal has timed out.
func (t tableTest) refused(err error, kind quorate.Kind) *quorate.Error {
	t.Helper()
	failure := details(t.T, err)
	t.equal(failure.Kind, kind)
	return failure
}

func checkKeyConditions(t tableTest) {
	first, err := t.table.Put(t.ctx, "k", []byte("1"), quorate.IfAbsent("k"))
	check(t, err)
	_, err = t.table.Put(t.ctx, "k", []byte("no"), quorate.IfAbsent("k"))
	failure := t.refused(err, quorate.ErrKeyMismatch)
	t.equal(failure.Key, "k")
	t.equal(*failure.KeyOffset, first.FirstOffset)
	second, err := t.table.Put(t.ctx, "k", []byte("2"), quorate.IfOffset("k", first.FirstOffset))
	check(t, err)
	_, err = t.table.Delete(t.ctx, "k", quorate.IfOffset("k", first.FirstOffset))
	t.equal(*t.refused(err, quorate.ErrKeyMismatch).KeyOffset, second.FirstOffset)
	_, err = t.table.Delete(t.ctx, "k", quorate.IfOffset("k", second.FirstOffset))
	check(t, err)
	_, err = t.table.Put(t.ctx, "k", nil, quorate.IfOffset("k", second.FirstOffset))
	t.equal(t.refused(err, quorate.ErrKeyMismatch).KeyOffset == nil, true)
}

func checkAtomicWrites(t tableTest) {
	t.create(t.name + "/other")
	t.write("a=1")
	write := func(condition quorate.KeyCondition) error {
		_, err := t.client.WriteTables(t.ctx,
			quorate.AppendPart{Log: t.name + "/other", Records: []quorate.Record{quorate.Put("c", nil)},
				If: []quorate.KeyCondition{quorate.IfAbsent("c")}},
			quorate.AppendPart{Log: t.name, Records: []quorate.Record{quorate.Delete("a"), quorate.Put("b", []byte("1"))},
				If: []quorate.KeyCondition{quorate.IfAbsent("b"), condition}})
		return err
	}
	t.equal(t.refused(write(quorate.IfAbsent("a")), quorate.ErrKeyMismatch).Key, "a")
	t.expectScan(quorate.ScanOptions{}, "a=1@0")
	check(t, write(quorate.IfOffset("a", 0)))
	t.expectScan(quorate.ScanOptions{}, "b=1@2")
	t.equal(t.refused(write(quorate.IfAbsent("a")), quorate.ErrKeyMismatch).Key, "c")
}

func checkTableLimits(t tableTest) {
	t.write("a=1")
	limits := quorate.TableLimits{MaxBytes: 100, KeepDeletions: time.Hour}
	info, err := t.client.SetTableLimits(t.ctx, t.name, limits, quorate.ChangeOptions{})
	check(t, err)
	t.equal(info.Table.Limits, limits)
	t.equal(info.Table.Keys, uint64(1))
	_, err = t.table.Put(t.ctx, "b", make([]byte, 100))
	t.refused(err, quorate.ErrTableFull)
	t.write("a")
	change := quorate.TableLimits{Unset: quorate.LimitMaxBytes}
	info, err = t.client.SetTableLimits(t.ctx, t.name, change, quorate.ChangeOptions{})
	check(t, err)
	t.equal(info.Table.Limits, quorate.TableLimits{KeepDeletions: time.Hour})
}

func checkTableSessions(t tableTest) {
	session := t.client.NewSession()
	for n := range 6 {
		value := []byte(fmt.Sprint(n))
		_, err := session.Table(t.name).Put(t.ctx, "k", value)
		check(t, err)
		other := t.client.NewSession()
		check(t, other.Join(session.Token()))
		found, err := other.Table(t.name).Get(t.ctx, "k", quorate.Consistency{})
		check(t, err)
		t.equal(string(found.Row.Value), string(value))
		t.equal(found.Header.Given.Level, quorate.Eventual)
	}
	_, err := session.Table(t.name).Cached(t.ctx, quorate.CacheOptions{})
	t.refused(err, quorate.ErrInvalid)
}

func checkLostAnswer(t tableTest) {
	var network network
	table, value := t.through(&network), []byte("the answer to this is lost")
	// The client learns the leader.
	_, err := table.Put(t.ctx, "first", nil)
	check(t, err)
	network.deafAfter.Store(&value)
	failure := make(chan error, 1)
	go func() {
		_, err := table.Put(t.ctx, "k", value, quorate.IfAbsent("k"))
		failure <- err
	}()
	t.until(func() bool {
		found, err := t.table.Get(t.ctx, "k", linearizable)
		check(t, err)
		return found.Row != nil
	})
	network.cut(false)
	check(t, <-failure)
	t.equal(t.write("last=").FirstOffset, uint64(2))
}

func checkScans(t tableTest) {
	t.write("b=1", "ab=2", "aa=3", "c=4", "c")
	t.expectScan(quorate.ScanOptions{}, "aa=3@2 ab=2@1 b=1@0")
	t.expectScan(quorate.ScanOptions{Prefix: "a"}, "aa=3@2 ab=2@1")
	t.expectScan(quorate.ScanOptions{Prefix: "z"}, "")
	t.expectScan(quorate.ScanOptions{FromKey: "ab", ToKey: "b"}, "ab=2@1")
	t.expectScan(quorate.ScanOptions{MaxRows: 1}, "aa=3@2")
	t.expectScan(quorate.ScanOptions{FromOffset: new(uint64(1))}, "ab=2@1 aa=3@2 -c@4")
}

func checkOrdinaryLogs(t tableTest) {
	name := t.name + "/log"
	created, err := t.client.CreateLog(t.ctx, name, quorate.CreateOptions{IfAbsent: true})
	check(t, err)
	t.equal(created.Table == nil, true)
	_, err = t.client.CreateTable(t.ctx, name, quorate.CreateOptions{IfAbsent: true}, quorate.TableLimits{})
	t.refused(err, quorate.ErrLogExists)
	_, err = t.client.Table(name).Put(t.ctx, "k", nil)
	t.refused(err, quorate.ErrInvalid)
	_, err = t.client.Table(name).Get(t.ctx, "k", linearizable)
	t.refused(err, quorate.ErrInvalid)
	_, err = t.client.Table(name).Follow(t.ctx, quorate.FollowOptions{})
	t.refused(err, quorate.ErrInvalid)
}
