package quorate

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// Nodes refuse a get beyond these limits, and a cache must not answer it either.
const (
	maxGetKeys       = 1000
	maxTableKeyBytes = 4 << 10
)

// CacheOptions are the settings of a cache. The zero value keeps all rows.
type CacheOptions struct {
	// Prefix selects the keys to keep. Reads of other keys go to the cluster.
	Prefix string
	// Consistency says how fresh the cache's own reads must be. Default: the log's own level.
	Consistency Consistency
	// ProofInterval is the pause between two proofs of the cache's age, each of which costs one small read. Choose it
	// well below the staleness bounds of your reads. Default: 200 ms.
	ProofInterval time.Duration
}

// Cache keeps the rows of a table in memory, and follows its changes. It answers a read itself only if it can prove
// the requested consistency, and otherwise asks the cluster:
//   - [Eventual] is local, and so is [Bounded] if [Cache.Age] is within the bound.
//   - A [Bookmark] is local once the cache has reached it. Use one to read your own writes.
//   - [Linearizable], [OfLog] and [Consistency.AtLeast] go to the cluster.
//   - So does a read of a row whose time to live has passed on this machine's clock.
//
// The lowest level that the cluster's operator allows applies, too. All methods may be called from several goroutines.
type Cache struct {
	table  *Table
	prefix string
	// The lowest level that the cluster's operator allows.
	floor ReadLevel
	stop  context.CancelFunc

	mu   sync.RWMutex
	rows map[string]Row
	// The table's default time to live, as of the last proof. 0: none.
	defaultTTL time.Duration
	// The rows are the table as of header.NextOffset. False during a scan, and after the end.
	synced bool
	header ReadHeader
	// The rows include everything that was acknowledged before this time. Zero: unknown.
	proven time.Time
	// A proof that holds once the rows have reached its offset.
	pending *proof
	ended   *Error
}

// Everything that was acknowledged before a time of this machine is below an offset.
type proof struct {
	before     time.Time
	nextOffset uint64
}

// Cached loads the rows, and keeps them current until the cache or the client is closed. The context is for loading
// only. A cache is shared by all users, so the table must not belong to a [Session].
func (t *Table) Cached(ctx context.Context, options CacheOptions) (*Cache, error) {
	if t.session != nil {
		return nil, newError(ErrInvalid, "a session has no cache: use Client.Table, and bookmarks to read your writes")
	}
	if options.ProofInterval <= 0 {
		options.ProofInterval = 200 * time.Millisecond
	}
	began := time.Now()
	follower, err := t.Follow(ctx, FollowOptions{Prefix: options.Prefix, Consistency: options.Consistency})
	if err != nil {
		return nil, err
	}
	eventual := Consistency{Level: Eventual, Bookmark: follower.Bookmark()}.atLeast(follower.reached)
	log, lowest, refusal := t.client.describe(ctx, t.name, eventual)
	if refusal != nil {
		follower.Close()
		return nil, refusal
	}
	running, stop := context.WithCancel(t.client.root)
	// Reads that go to the cluster must cover the same partition as those from memory.
	c := &Cache{
		table: t.Partition(0), prefix: options.Prefix, floor: readLevelFromWire(lowest.Given), stop: stop,
		rows: map[string]Row{}, defaultTTL: defaultTTLOf(log),
	}
	c.prove(began, follower.Header())
	var failure *Error
	for failure == nil && !c.synced {
		failure = c.advance(ctx, follower)
	}
	// Once it is loaded, a cache outlasts any outage. Only its age grows.
	follower.options.ResumeTimeout = math.MaxInt64
	follower.options.Consistency.OnUnmet = OnUnmetWait
	pinned := follower.table
	if failure == nil && !t.client.spawn(func() { c.follow(running, follower) }) {
		failure = closedError()
	}
	if failure != nil {
		stop()
		follower.Close()
		return nil, failure
	}
	// If the client has been closed since, the follower reports that.
	t.client.spawn(func() { c.renewProofs(running, pinned, options) })
	return c, nil
}

// Get is like [Table.Get].
func (c *Cache) Get(ctx context.Context, key string, consistency Consistency) (Found, error) {
	return only(c.GetMany(ctx, []string{key}, consistency))
}

// GetMany is like [Table.GetMany].
func (c *Cache) GetMany(ctx context.Context, keys []string, consistency Consistency) (FoundMany, error) {
	if found, ok := c.local(keys, consistency); ok {
		return found, nil
	}
	return c.table.GetMany(ctx, keys, consistency)
}

// Age returns an upper bound on the age of the rows, proven on this machine's clock. false: it is unknown.
func (c *Cache) Age() (time.Duration, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.age()
}

// Err returns why the cache has stopped, for example because the table was deleted, or nil while it runs. A cache that
// has stopped passes all reads to the cluster.
func (c *Cache) Err() error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.ended == nil {
		return nil
	}
	return c.ended
}

// Close stops the cache and frees its rows. It does no harm to close it twice.
func (c *Cache) Close() { c.end(newError(ErrClosed, "the cache was closed")) }

func (c *Cache) end(reason *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended == nil {
		c.ended, c.synced, c.rows = reason, false, nil
	}
	c.stop()
}

func (c *Cache) age() (time.Duration, bool) {
	if !c.synced || c.proven.IsZero() {
		return 0, false
	}
	// The monotonic clock stands still while the machine sleeps, and the wall clock may be set back.
	return max(time.Since(c.proven), time.Since(c.proven.Round(0))), true
}

func (c *Cache) local(keys []string, requested Consistency) (FoundMany, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	age, known := c.age()
	meets := func(level ReadLevel) bool {
		return level.Level == Eventual || level.Level == Bounded && known && age <= level.MaxStaleness
	}
	given := ReadLevel{Level: requested.Level}
	if requested.Level == Bounded {
		given.MaxStaleness = requested.MaxStaleness
	}
	fresh := meets(given) && meets(c.floor)
	wanted := requested.Bookmark
	reached := wanted.IsZero() || wanted.Incarnation == c.header.Incarnation && wanted.NextOffset <= c.header.NextOffset
	// Positions are opaque, so only a node can compare them.
	if !c.synced || !fresh || !reached || len(requested.AtLeast) > 0 || len(keys) == 0 || len(keys) > maxGetKeys {
		return FoundMany{}, false
	}
	found := FoundMany{Header: c.header, Local: true}
	found.Header.Given = given
	if known {
		found.Header.Age = &age
	}
	for _, key := range keys {
		if !strings.HasPrefix(key, c.prefix) || len(key) > maxTableKeyBytes {
			return FoundMany{}, false
		}
		if row, ok := c.rows[key]; ok {
			if row.mayHaveExpired(c.defaultTTL) {
				return FoundMany{}, false
			}
			found.Rows = append(found.Rows, row.clone())
		}
	}
	return found, true
}

func (r Row) clone() Row {
	r.Key, r.Value, r.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	r.NullHeaders = slices.Clone(r.NullHeaders)
	if r.TTL != nil {
		r.TTL = new(*r.TTL)
	}
	for at := range r.Headers {
		r.Headers[at].Value = bytes.Clone(r.Headers[at].Value)
	}
	return r
}

func (c *Cache) follow(ctx context.Context, follower *Follower) {
	defer follower.Close()
	var err *Error
	for err == nil {
		err = c.advance(ctx, follower)
	}
	if c.table.client.root.Err() != nil {
		err = closedError()
	}
	c.end(err)
}

// Applies one message as a whole, so that no read sees a part of an atomic write.
func (c *Cache) advance(ctx context.Context, follower *Follower) *Error {
	if err := follower.step(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil {
		return c.ended
	}
	for _, event := range follower.ready {
		switch event.Kind {
		case EventPut:
			c.rows[string(event.Row.Key)] = event.Row
		case EventDeleted:
			delete(c.rows, string(event.Row.Key))
		}
	}
	follower.ready = nil
	c.synced, c.header = follower.synced, follower.Header()
	c.header.NextOffset, c.header.Position = follower.next, follower.reached
	c.header.Age, c.header.PositionUnmet = nil, false
	c.settle()
	return nil
}

// The headers of a tail prove nothing on this machine's clock, because nobody knows how long they were on their way.
// The age in the answer to a read counts from the moment the read was sent.
func (c *Cache) renewProofs(ctx context.Context, table *Table, options CacheOptions) {
	for table.client.sleep(ctx, options.ProofInterval) {
		began := time.Now()
		// Without an answer the age grows, so reads go to the cluster, and their callers get the error.
		log, header, err := table.client.describe(ctx, table.name, options.Consistency)
		if err == nil && header.Incarnation == table.incarnation {
			c.mu.Lock()
			c.defaultTTL = defaultTTLOf(log)
			c.mu.Unlock()
			c.prove(began, headerFromWire(header))
		}
	}
}

func (c *Cache) prove(sent time.Time, header ReadHeader) {
	if header.Age == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// If every proof replaced the one before it, a cache that lags by more than one interval would reach none.
	if c.pending == nil {
		c.pending = &proof{sent.Add(-*header.Age), header.NextOffset}
	}
	c.settle()
}

func (c *Cache) settle() {
	if c.pending != nil && c.synced && c.header.NextOffset >= c.pending.nextOffset {
		if c.pending.before.After(c.proven) {
			c.proven = c.pending.before
		}
		c.pending = nil
	}
}
