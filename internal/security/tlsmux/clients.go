package tlsmux

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// maxClients is the maximum number of entries that Clients retains and reports.
const maxClients = 64

// Client describes the clients on one host that use one port without TLS or without a certificate.
type Client struct {
	Host  string `json:"host"`
	Port  string `json:"port"`  // "client" or "http"
	Lacks string `json:"lacks"` // the missing protection: "tls" or "certificate"
	// Connections is the number of open connections to the client port.
	Connections int `json:"connections"`
	// LastSeen is the time of the last HTTP request or closed connection. It is the current time
	// while a connection is open.
	LastSeen time.Time `json:"last_seen"`
}

// Values of Client.Port and Client.Lacks.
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

// List returns the most recently seen clients, newest first. It never returns nil.
func (c *Clients) List() []Client {
	now := time.Now()
	clients := map[clientKey]Client{}
	c.mu.Lock()
	for key, lastSeen := range c.lastSeen {
		clients[key] = Client{key.host, key.port, key.lacks, 0, lastSeen}
	}
	for _, key := range c.openConns {
		clients[key] = Client{key.host, key.port, key.lacks, clients[key].Connections + 1, now}
	}
	c.mu.Unlock()
	list := slices.AppendSeq([]Client{}, maps.Values(clients))
	slices.SortFunc(list, func(a, b Client) int {
		return cmp.Or(b.LastSeen.Compare(a.LastSeen), cmp.Compare(a.Host+a.Port+a.Lacks, b.Host+b.Port+b.Lacks))
	})
	return list[:min(len(list), maxClients)]
}
