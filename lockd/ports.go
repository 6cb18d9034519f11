package lockd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"

	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft/tcp"
)

// ports holds the listeners of the client and HTTP ports, the addresses of all ports, and the
// records of the callers whose TLS settings do not match.
type ports struct {
	config *Config
	log    *slog.Logger

	client, http net.Listener // http is nil if that port is turned off
	clientTLS    *tls.Config  // nil if the client port has no TLS or its listener handles TLS

	insecureClients tlsmux.Clients
	tlsMismatches   tcp.MismatchLog

	mu        sync.Mutex // guards addresses
	addresses Addresses
}

// listen opens the client and HTTP ports.
func (p *ports) listen(ctx context.Context) (err error) {
	if p.client, err = p.config.Listen(ctx, p.config.ListenClient); err != nil {
		return fmt.Errorf("listen on the client port: %w", err)
	}
	if p.config.AdvertiseClient == "" && isWildcard(p.client.Addr().String()) {
		p.log.Info("listening on all interfaces and advertising this address; set --advertise-client to override it",
			slog.String("client", p.advertisedClient()))
	}
	if p.config.ListenHTTP != Off {
		if p.http, err = p.config.Listen(ctx, p.config.ListenHTTP); err != nil {
			return fmt.Errorf("listen on the HTTP port: %w", err)
		}
	}
	return nil
}

func (p *ports) close() (err error) {
	for _, l := range []net.Listener{p.client, p.http} {
		if l != nil {
			if e := l.Close(); !errors.Is(e, net.ErrClosed) {
				err = errors.Join(err, e)
			}
		}
	}
	return err
}

// publish records the listen addresses of the client, HTTP and gossip ports. Gossip may be nil.
func (p *ports) publish(gossip *membership.Gossip) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addresses.Client = p.client.Addr().String()
	if gossip != nil {
		p.addresses.Gossip = gossip.Address().String()
	}
	if p.http != nil {
		p.addresses.HTTP = p.http.Addr().String()
	}
}

// publishRaft records the listen address of the Raft port.
func (p *ports) publishRaft(address net.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addresses.Raft = address.String()
}

func (p *ports) listenAddresses() Addresses {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addresses
}

// advertisedClient returns the advertised address of the client port.
func (p *ports) advertisedClient() string {
	if a := p.config.AdvertiseClient; a != "" && !isWildcard(a) {
		return a
	}
	return dialableAddress(p.client.Addr().String())
}

// httpUsesTLS reports whether the HTTP port accepts TLS. A port that trusts loopback has no use for
// it.
func (p *ports) httpUsesTLS() bool { return p.config.ClientTLS != nil && !p.trustsLoopback() }

// reportedHTTP returns the HTTP address for Status responses on the client port. The address starts
// with https:// if the port requires TLS, so that the CLI never falls back to plaintext.
func (p *ports) reportedHTTP() string {
	switch {
	case p.http == nil:
		return Off
	case p.httpUsesTLS() && !p.config.acceptsPlaintextHTTP():
		return "https://" + p.listenAddresses().HTTP
	}
	return p.listenAddresses().HTTP
}

// trustsLoopback reports whether the HTTP port listens only on loopback and trusts local requests.
func (p *ports) trustsLoopback() bool {
	addr, err := netip.ParseAddrPort(p.http.Addr().String())
	return err == nil && addr.Addr().Unmap().IsLoopback() && !p.config.NoLoopbackTrust
}

// isOwnHost reports whether host is a valid name for this node in a browser request. Valid names
// are the hosts of the listen and advertised addresses, the system's host name, and the names in
// the node's certificate.
func (p *ports) isOwnHost(host string) bool {
	addresses := []string{
		p.config.AdvertiseClient,
		p.config.AdvertiseRaft,
		p.config.ListenHTTP,
		p.config.ListenClient,
		p.advertisedClient(),
	}
	for _, address := range addresses {
		if name, _, err := net.SplitHostPort(address); err == nil && strings.EqualFold(name, host) {
			return true
		}
	}
	if hostname, err := os.Hostname(); err == nil && strings.EqualFold(hostname, host) {
		return true
	}
	c := serverCertificate(p.config.ClientTLS)
	return c != nil && c.VerifyHostname(host) == nil
}
