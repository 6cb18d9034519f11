package operator

import (
	"crypto/tls"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// tlsStage is the number of rolling restarts that a node has had toward enforcing TLS.
type tlsStage int

const (
	tlsOff tlsStage = iota
	tlsAllow
	tlsPrefer
	tlsRequire
)

// enableTLS enables TLS with three rolling restarts. The clients switch to TLS after the first.
// Handshakes double the cost of a seed, so the procedure is usually skipped.
func (w *world) enableTLS() bool {
	if w.tls != tlsOff || w.released || !w.chance(3) {
		return false
	}
	w.settle()
	for w.tls < tlsRequire {
		w.tls++
		w.rollingRestart("enable TLS", func(m *machine) { m.flags.tls = w.tls })
		config := testcluster.BubbleTLS(w.t)
		w.clients.mu.Lock()
		w.clients.tls = config
		w.clients.mu.Unlock()
	}
	return true
}

// applyTLS adds the TLS settings of a machine to c.
func (w *world) applyTLS(c *lockd.Config, m *machine) {
	if m.flags.tls == tlsOff {
		return
	}
	config := testcluster.BubbleTLS(w.t)
	config.ClientAuth = tls.RequireAnyClientCert
	c.ClientTLS, c.RaftTLS, c.PeerTLS = config, config, config
	c.TLSMode = map[tlsStage]lockd.TLSMode{
		tlsAllow: lockd.TLSAllow, tlsPrefer: lockd.TLSPrefer, tlsRequire: lockd.TLSRequire,
	}[m.flags.tls]
}
