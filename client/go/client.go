package quorate

import (
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Options are the settings of a client. Only Endpoints is required.
type Options struct {
	// Endpoints are addresses of nodes, such as "127.0.0.1:7101" or "https://node1:7101". One node that answers is
	// enough to start with, because the client learns the addresses of leaders from answers. Give several, so that
	// the client can start while a node is down.
	Endpoints []string
	// Timeout limits calls whose context has no deadline, retries included. Default: 10 s.
	Timeout time.Duration
	// ConnectTimeout is how long it may take to connect to a node. Default: 2 s.
	ConnectTimeout time.Duration
	// Route says which replicas reads go to.
	Route Route
	// Zone is this program's zone, as named in the nodes' `zone` setting. [RouteNearest] prefers replicas
	// there.
	Zone string
	// DisablePacking keeps the client from compressing large batches. The leader then spends that processor time.
	DisablePacking bool

	// CAFile is a PEM file. The client trusts nodes with a certificate of the authorities in it. Addresses without
	// http:// or https:// then mean https://.
	CAFile string
	// CertificateFile and KeyFile are PEM files. The certificate is presented to nodes and names the caller.
	CertificateFile string
	KeyFile         string
	// TokenFile contains a token, which is sent with each call: one from `quorate access token`, or a JWT from an
	// identity provider. It takes precedence over a certificate. It is sent only to https:// addresses and to this
	// machine.
	//
	// All files are read again when they change.
	TokenFile string

	// OtherSites are sites that links join to this one. Each call goes to the site that writes its log, and waits out a
	// planned switch. Logs outside the links stay at the first site. After a forced promotion, a client that has used
	// the old site fails with [ErrLogRecreated], and a new client uses the promoted one.
	OtherSites []Site
	// WaitForSwitch lets a client with only one site wait while that site is a mirror. [ErrReadOnly] is then retried, and
	// [Client.Consume] stands by until the site writes, or until its context ends.
	WaitForSwitch bool

	// DialContext replaces net.Dialer for connections to nodes. The address is HOST:PORT.
	DialContext func(ctx context.Context, address string) (net.Conn, error)
}

// FromEnvironment returns options from the variables that the command line `quorate` uses, too: QUORATE_ENDPOINTS,
// QUORATE_CA, QUORATE_CERTIFICATE, QUORATE_KEY and QUORATE_TOKEN_FILE. Without QUORATE_ENDPOINTS, the nodes are
// those that cluster/quickstart.sh starts.
//
// A command that `quorate consume` runs has its record's key in both QUORATE_KEY and QUORATE_RECORD_KEY. The path of
// the private key is then taken from QUORATE_KEY_FILE.
func FromEnvironment() Options {
	endpoints := os.Getenv("QUORATE_ENDPOINTS")
	if strings.TrimSpace(endpoints) == "" {
		endpoints = "127.0.0.1:7101,7102,7103"
	}
	keyFile := os.Getenv("QUORATE_KEY")
	if recordKey, set := os.LookupEnv("QUORATE_RECORD_KEY"); set && recordKey == keyFile {
		keyFile = os.Getenv("QUORATE_KEY_FILE")
	}
	return Options{
		Endpoints:       splitEndpoints(endpoints),
		CAFile:          os.Getenv("QUORATE_CA"),
		CertificateFile: os.Getenv("QUORATE_CERTIFICATE"),
		KeyFile:         keyFile,
		TokenFile:       os.Getenv("QUORATE_TOKEN_FILE"),
	}
}

// Splits a list with commas. What an address leaves out is as in the one before it.
func splitEndpoints(list string) []string {
	var all []string
	scheme, host := "", "127.0.0.1"
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimRight(strings.TrimSpace(item), "/")
		if item == "" {
			continue
		}
		if given, bare, ok := strings.Cut(item, "://"); ok {
			scheme, item = given+"://", bare
		}
		port := item
		if at := strings.LastIndex(item, ":"); at >= 0 {
			host, port = item[:at], item[at+1:]
		}
		all = append(all, scheme+host+":"+port)
	}
	return all
}

// Client is a client of one cluster: it appends, reads, and creates and deletes logs. Create one and use it
// everywhere; all methods may be called from several goroutines.
type Client struct {
	*core
	route Route
	// Set in the variant that a worker uses. Its calls have no default deadline, and report their failures here.
	outage *outage
	// A topic's name means its partition 0 ([Client.AsLogs]).
	asLogs bool
}

// What a client shares with its variants ([Client.WithRoute]).
type core struct {
	timeout time.Duration
	// Never empty.
	sites []site
	// nil if the client has no use for the roles of sites.
	surveyor *surveyor
	// The producers of [Client.Append]. Those of [Client.AsLogs] send other conditions.
	shared       *sharedProducers
	sharedAsLogs *sharedProducers

	// Ends with the client.
	root context.Context
	stop context.CancelFunc

	mu sync.Mutex
	// No more producers and consumers are opened.
	closing bool
	// No more goroutines are started.
	closed bool
	// All goroutines of the client.
	tasks sync.WaitGroup
	// Each is closed when a producer is ended ([Client.endInBackground]).
	ending map[chan struct{}]struct{}
	// Number of open append streams.
	appendStreams atomic.Int64
	// The keys are the warnings that were given.
	warned sync.Map
	// All producers that are open.
	producers map[*Producer]struct{}
	// All consumers that are open.
	consumers map[closable]struct{}
}

// New creates a client. It connects to a node when the first call needs one.
//
// It fails with [ErrInvalid] if there is no endpoint, if one of them is not a valid address, if a file with
// certificates or a token can't be used, or if a token would be sent in plaintext.
func New(options Options) (*Client, error) {
	if options.Timeout <= 0 {
		options.Timeout = 10 * time.Second
	}
	if options.ConnectTimeout <= 0 {
		options.ConnectTimeout = 2 * time.Second
	}
	root, stop := context.WithCancel(context.Background())
	client := &Client{
		core: &core{
			timeout:      options.Timeout,
			shared:       &sharedProducers{slots: map[string]*slot{}},
			sharedAsLogs: &sharedProducers{slots: map[string]*slot{}},
			root:         root,
			stop:         stop,
			ending:       map[chan struct{}]struct{}{},
			producers:    map[*Producer]struct{}{},
			consumers:    map[closable]struct{}{},
		},
		route: options.Route,
	}
	all := []Options{options}
	for _, other := range options.OtherSites {
		all = append(all, other.within(options))
	}
	for _, one := range all {
		if err := client.addSite(one); err != nil {
			stop()
			return nil, err
		}
	}
	if len(all) > 1 || options.WaitForSwitch {
		client.surveyor = newSurveyor(client.core)
	}
	return client, nil
}

// WithRoute returns the same client, with another route for its reads. Closing one closes both.
func (c *Client) WithRoute(route Route) *Client {
	return &Client{core: c.core, route: route, asLogs: c.asLogs}
}

// Close delivers everything that was passed to [Client.Append] and to producers, for at most [Options.Timeout], and
// then closes the client with its producers, consumers, readers, tailers and connections. No goroutine of the client is
// left when it returns.
//
// It returns the first error of a producer or a consumer that could not deliver everything. The callers of the appends
// get the errors, too.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closing = true
	open := make([]closable, 0, len(c.producers)+len(c.consumers))
	for consumer := range c.consumers {
		open = append(open, consumer)
	}
	for producer := range c.producers {
		open = append(open, producer)
	}
	c.mu.Unlock()

	ctx, cancel := context.WithTimeout(c.root, c.timeout)
	defer cancel()
	var first error
	for _, one := range open {
		one.beginToClose()
	}
	for _, one := range open {
		if err := one.Close(ctx); err != nil && first == nil {
			first = err
		}
	}
	c.waitForEnding()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.stop()
	for _, site := range c.sites {
		site.connections.close()
	}
	c.tasks.Wait()
	return first
}

// What has to deliver something before the client ends.
type closable interface {
	beginToClose()
	Close(ctx context.Context) error
}

// Starts a goroutine that Close waits for. false: the client is closed.
func (c *core) spawn(task func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.tasks.Go(task)
	return true
}

// A context with a deadline: its own, or the client's default. Workers have no default.
func (c *Client) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, limited := ctx.Deadline(); limited || c.outage != nil {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.timeout)
}

// Pauses. false: the context or the client has ended.
func (c *core) sleep(ctx context.Context, pause time.Duration) bool {
	if pause <= 0 {
		return ctx.Err() == nil && c.root.Err() == nil
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	case <-c.root.Done():
		return false
	}
}

func closedError() *Error { return newError(ErrClosed, "the client was closed") }
