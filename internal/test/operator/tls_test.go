//go:build unix

package operator

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/certs"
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
	if h.tls != tlsOff || !h.oneIn(3) {
		return false
	}
	h.settle()
	h.createFirstCA()
	for _, m := range h.inService() {
		h.trustCAs(m.tlsDir, h.caDir)
		h.issueNodeCertificate(m)
	}
	for h.tls < tlsRequire {
		h.tls++
		h.rollingRestart("enable TLS", func(m *machine) { m.flags.tls = h.tls })
		h.enableClientTLS()
	}
	return true
}

// replaceCA follows "Replace the CA" in the manual. The operator sometimes makes a mistake, and
// corrects it only if a documented check fails. Afterward, every node must be able to restart, and
// must reject certificates from the old CA.
func (h *harness) replaceCA() bool {
	if h.tls != tlsRequire {
		return false
	}
	h.settle()
	oldCA, outsider := h.caDir, h.newMachine()
	outsider.decommissioned = true
	h.configure(outsider, false)

	h.introduceCA(oldCA, oneOf(h.rand, lockd.DefaultClusterName, h.clusterName))
	if slices.ContainsFunc(h.inService(), func(m *machine) bool { return m.status.ReloadError != "" }) {
		h.changeTLSFiles(h.inService(), func(m *machine) { // Undo the step, and start again.
			h.runCLI(oldCA, "tls", "node", m.flags.name+"="+m.host)
			h.installCertificate(oldCA, m.flags.name, m.tlsDir)
		})
		h.introduceCA(oldCA, h.clusterName)
	}
	if h.oneIn(2) {
		h.restart()
		h.settle()
	}
	var forgotten *machine
	if h.oneIn(2) {
		forgotten = oneOf(h.rand, h.inService()...)
	}
	h.trace("remove the old CA, except on %v", forgotten)
	removeOldCA := func(m *machine) { h.trustCAs(m.tlsDir, h.caDir) }
	h.trustCAs(h.clientTLSDir(), h.caDir)
	h.changeTLSFiles(filter(h.inService(), func(m *machine) bool { return m != forgotten }), removeOldCA)
	h.rollingRestart("close the connections of the old CA", func(*machine) {})
	h.changeTLSFiles(filter(h.inService(), h.failsTLSCheck), removeOldCA)

	h.trustCAs(outsider.tlsDir, oldCA, h.caDir)
	h.checkRejected(outsider)
	return true
}

// introduceCA creates a CA, adds it to every CA file, and replaces all certificates.
func (h *harness) introduceCA(oldCA, clusterName string) {
	h.trace("introduce a CA for cluster %q", clusterName)
	cas := slices.Compact([]string{oldCA, h.caDir})
	h.createCA(clusterName)
	cas = append(cas, h.caDir)
	h.trustCAs(h.clientTLSDir(), cas...)
	h.changeTLSFiles(h.inService(), func(m *machine) { h.trustCAs(m.tlsDir, cas...) })
	h.changeTLSFiles(h.inService(), h.issueNodeCertificate)
	h.issueClientCertificate()
	h.check()
}

// changeTLSFiles calls change for each machine and reloads its files, as SIGHUP does.
func (h *harness) changeTLSFiles(machines []*machine, change func(*machine)) {
	for _, m := range h.shuffled(machines) {
		change(m)
		if err := m.certs.Reload(); err != nil {
			h.trace("reload on %s: %v", m, err) // A signal does not return the error to the operator.
		}
		h.sleep(h.randomDuration(observePeriod))
	}
}

// failsTLSCheck reports whether "lockd tls check" would fail for a machine.
func (h *harness) failsTLSCheck(m *machine) bool {
	cas, err := certs.ReadCertificates(filepath.Join(h.caDir, "ca.pem"))
	h.must(err)
	config := &tls.Config{ServerName: m.host, RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(cas[0])
	conn, err := h.net.Host("app").Dial(h.t.Context(), m.endpoint())
	h.must(err)
	defer func() { _ = conn.Close() }()
	port, err := certs.Inspect(h.t.Context(), conn, config)
	return err != nil || len(port.TrustedExcept(cas)) > 0
}

// checkRejected checks that the certificate of a machine is accepted neither for a client nor for a
// new node.
func (h *harness) checkRejected(outsider *machine) {
	for _, m := range h.inService() {
		config := h.clientConfig(m.endpoint(), tlsFilesIn(outsider.tlsDir))
		var err error
		h.await(func() {
			err = h.runClient(config, probeTimeout, func(ctx context.Context, c *client.Client) error {
				_, err := h.acquireNewLease(ctx, c)
				return err
			})
		})
		if err == nil {
			h.fail("old CA trusted", "%s served a client with a certificate from the old CA", m)
		}
	}
	h.start(outsider)
	if h.sleepUntil(4*time.Second, func() bool { return outsider.disk.wasMember }) {
		h.abort("old CA trusted", "%s joined with a certificate from the old CA", outsider)
	}
	h.decommission(outsider)
}

// runCLI runs a lockd command that only reads and writes files.
func (h *harness) runCLI(dir string, args ...string) {
	cmd := exec.CommandContext(h.t.Context(), testcluster.Binary(h.t), args...)
	cmd.Dir, cmd.Env = dir, []string{}
	if out, err := cmd.CombinedOutput(); err != nil {
		h.abort("procedure incomplete", "lockd %v: %v: %s", args, err, out)
	}
}

func (h *harness) createCA(clusterName string) {
	h.caDir = h.newPath("ca")
	h.runCLI(h.root, "tls", "ca", "--dir", h.caDir, "--cluster-name", clusterName)
}

func (h *harness) createFirstCA() {
	h.createCA(h.clusterName)
	h.trustCAs(h.clientTLSDir(), h.caDir)
	h.issueClientCertificate()
}

func (h *harness) clientTLSDir() string { return filepath.Join(h.root, "client") }

func (h *harness) enableClientTLS() {
	h.clients.mu.Lock()
	defer h.clients.mu.Unlock()
	h.clients.tlsFiles = tlsFilesIn(h.clientTLSDir())
}

func tlsFilesIn(dir string) certs.Options {
	return certs.Options{
		CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "cert.key"),
	}
}

// trustCAs writes the certificates of the CAs in caDirs to the CA file in dir.
func (h *harness) trustCAs(dir string, caDirs ...string) {
	var bundle []byte
	for _, caDir := range caDirs {
		data, err := os.ReadFile(filepath.Join(caDir, "ca.pem"))
		h.must(err)
		bundle = slices.Concat(bundle, data)
	}
	h.must(os.MkdirAll(dir, 0o700))
	h.must(os.WriteFile(tlsFilesIn(dir).CA, bundle, 0o600))
}

func (h *harness) issueNodeCertificate(m *machine) {
	h.runCLI(h.caDir, "tls", "node", m.flags.name+"="+m.host)
	h.installCertificate(h.caDir, m.flags.name, m.tlsDir)
	m.caDir = h.caDir
}

func (h *harness) issueClientCertificate() {
	h.runCLI(h.caDir, "tls", "client", "app")
	h.installCertificate(h.caDir, "app", h.clientTLSDir())
}

// installCertificate moves a certificate and its key from caDir to dir.
func (h *harness) installCertificate(caDir, name, dir string) {
	h.must(os.Rename(filepath.Join(caDir, name+".pem"), tlsFilesIn(dir).Cert))
	h.must(os.Rename(filepath.Join(caDir, name+".key"), tlsFilesIn(dir).Key))
}

// applyTLS loads the TLS files of a machine and adds them to c, as "lockd serve" does.
func (h *harness) applyTLS(c *lockd.Config, m *machine) error {
	if m.flags.tls == tlsOff {
		return nil
	}
	files := tlsFilesIn(m.tlsDir)
	clients, err := certs.Open(files)
	if err != nil {
		return fmt.Errorf("client port: %w", err)
	}
	files.Node = certs.NodeName(h.clusterName)
	peers, err := certs.Open(files)
	if err != nil {
		return fmt.Errorf("peer port: %w", err)
	}
	m.certs = certs.NewReloader(clients, peers)
	c.ReloadError = m.certs.Err
	c.TLSMode = map[tlsStage]lockd.TLSMode{
		tlsAllow: lockd.TLSAllow, tlsPrefer: lockd.TLSPrefer, tlsRequire: lockd.TLSRequire,
	}[m.flags.tls]
	if c.RaftTLS, err = peers.Peer(); err != nil {
		return err
	}
	c.PeerTLS, c.CheckNode = c.RaftTLS, peers.CheckNode
	c.ClientTLS, err = clients.Server(peers)
	return err
}
