package operator

import (
	"crypto/tls"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// tlsStage is a node's progress in enabling TLS. Each rolling restart advances it by one stage.
type tlsStage int

const (
	tlsOff tlsStage = iota
	tlsAllow
	tlsPrefer
	tlsRequire
)

// enableTLS enables TLS with three rolling restarts. The clients switch to TLS after the first
// restart. Handshakes double the CPU time of a run, so the procedure is usually skipped.
func (h *harness) enableTLS() bool {
	if h.tls != tlsOff || h.useOldProcedures || !h.oneIn(3) {
		return false
	}
	h.settle()
	for h.tls < tlsRequire {
		h.tls++
		h.rollingRestart("enable TLS", func(m *machine) { m.flags.tls = h.tls })
		config := testcluster.BubbleTLS(h.t)
		h.clients.mu.Lock()
		h.clients.tls = config
		h.clients.mu.Unlock()
	}
	return true
}

// applyTLS adds the TLS settings of a machine to c.
func (h *harness) applyTLS(c *lockd.Config, m *machine) {
	if m.flags.tls == tlsOff {
		return
	}
	config := testcluster.BubbleTLS(h.t)
	config.ClientAuth = tls.RequireAnyClientCert
	c.ClientTLS, c.RaftTLS, c.PeerTLS = config, config, config
	c.TLSMode = map[tlsStage]lockd.TLSMode{
		tlsAllow: lockd.TLSAllow, tlsPrefer: lockd.TLSPrefer, tlsRequire: lockd.TLSRequire,
	}[m.flags.tls]
}
