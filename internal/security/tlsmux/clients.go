package tlsmux

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/lockd/nodetypes"
)

// maxClients is the maximum number of entries that Clients retains and reports.
const maxClients = 64

// Values of the fields Port and Lacks of [nodetypes.InsecureClient].
const (
	PortClient       = "client"
	PortHTTP         = "http"
	LacksTLS         = "tls"
	LacksCertificate = "certificate"
)

type clientKey struct{ host, port, lacks string }

func newClientKey(address, port, lacks string) clientKey {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return clientKey{address, port, lacks}
}

// Clients records the clients that lack TLS or a certificate. The zero value is ready to use, and
// all methods are safe for concurrent use.
type Clients struct {
	mu        sync.Mutex // guards the fields below
	openConns map[*socket]clientKey
	lastSeen  map[clientKey]time.Time
}

// Track records the connection in the listener's Clients if it lacks TLS or a certificate. Call it
// after the handshake.
func (c *Conn) Track() {
	lacks := LacksTLS
	if c.TLS() != nil {
		if !c.listener.TrackCertificates || len(c.ConnectionState().PeerCertificates) > 0 {
			return
		}
		lacks = LacksCertificate
	}
	key, clients := newClientKey(c.RemoteAddr().String(), PortClient, lacks), c.listener.Clients
	clients.mu.Lock()
	defer clients.mu.Unlock()
	if clients.openConns == nil {
		clients.openConns = map[*socket]clientKey{}
	}
	if !c.isClosed {
		clients.openConns[c.socket] = key
	}
}

// Untrack reverts Track for a connection that does not belong to a client.
func (c *Conn) Untrack() {
	clients := c.listener.Clients
	clients.mu.Lock()
	defer clients.mu.Unlock()
	delete(clients.openConns, c.socket)
}

func (c *Clients) markClosed(s *socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.isClosed = true
	if key, ok := c.openConns[s]; ok {
		delete(c.openConns, s)
		c.touch(key)
	}
}

// TrackHTTP records an HTTP request from a remote address.
func (c *Clients) TrackHTTP(address, lacks string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.touch(newClientKey(address, PortHTTP, lacks))
}

// touch records the current time for key and evicts the oldest entry if there are too many. c.mu
// must be held.
func (c *Clients) touch(key clientKey) {
	if c.lastSeen == nil {
		c.lastSeen = map[clientKey]time.Time{}
	}
	if _, ok := c.lastSeen[key]; !ok && len(c.lastSeen) == maxClients {
		byTime := func(a, b clientKey) int { return c.lastSeen[a].Compare(c.lastSeen[b]) }
		delete(c.lastSeen, slices.MinFunc(slices.Collect(maps.Keys(c.lastSeen)), byTime))
	}
	c.lastSeen[key] = time.Now()
}

func (k clientKey) describe(connections int, lastSeen time.Time) nodetypes.InsecureClient {
	return nodetypes.InsecureClient{
		Host: k.host, Port: k.port, Lacks: k.lacks, Connections: connections, LastSeen: lastSeen,
	}
}

// List returns the most recently seen clients, newest first. It never returns nil.
func (c *Clients) List() []nodetypes.InsecureClient {
	now := time.Now()
	clients := map[clientKey]nodetypes.InsecureClient{}
	c.mu.Lock()
	for key, lastSeen := range c.lastSeen {
		clients[key] = key.describe(0, lastSeen)
	}
	for _, key := range c.openConns {
		clients[key] = key.describe(clients[key].Connections+1, now)
	}
	c.mu.Unlock()
	list := slices.AppendSeq([]nodetypes.InsecureClient{}, maps.Values(clients))
	slices.SortFunc(list, func(a, b nodetypes.InsecureClient) int {
		return cmp.Or(b.LastSeen.Compare(a.LastSeen), cmp.Compare(a.Host+a.Port+a.Lacks, b.Host+b.Port+b.Lacks))
	})
	return list[:min(len(list), maxClients)]
}
