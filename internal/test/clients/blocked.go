//go:build unix

package clients

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/certs"
)

// reportedTTL keeps a hold valid until a client has reported an outage, which takes 2 seconds.
const reportedTTL = 5 * time.Second

// A blockedHolder is a driver with holds whose application code blocks forever.
type blockedHolder struct {
	*driver
	connectID int
	holds     map[string]Response // by lock name
	hooks     []Response          // the hooks that the client must enter
	entered   map[string]bool     // by hook name
}

// startBlockedHolder connects d and acquires a lock, a leadership and a lease.
func (d *driver) startBlockedHolder(connect Request) *blockedHolder {
	d.fixture.Helper()
	resp := d.next(d.send(connect), "")
	if resp.Error == "unsupported" {
		d.fixture.Skip(resp.Message)
	}
	checkEqual(d.fixture, "error of connect: "+resp.Message, resp.Error, "")
	return &blockedHolder{driver: d, connectID: resp.ID, entered: map[string]bool{}, holds: map[string]Response{
		"lock":     d.call(lock("lock")),
		"election": d.call(Request{Op: "campaign", Name: "election", Value: "v"}),
		"lease":    d.call(lease("lease", time.Duration(connect.TTLMillis)*time.Millisecond)),
	}}
}

// block starts a holder and makes one kind of its hooks block.
func (d *driver) block(kind string, ttl time.Duration) *blockedHolder {
	d.fixture.Helper()
	connect := d.connectRequest(ttl)
	connect.Block = kind
	h := d.startBlockedHolder(connect)
	h.hooks = d.items(Request{Op: "block"})
	checkEqual(d.fixture, "the driver has hooks to block", len(h.hooks) > 0, true)
	return h
}

// wantLosses checks that the loss of each hold is signaled by the time another client acquires its
// lock, and that the client has entered all hooks.
func (h *blockedHolder) wantLosses() {
	h.fixture.Helper()
	for name, hold := range h.holds {
		h.fixture.lockAsOther(name)
		h.wantLossSignaled(hold)
	}
	h.awaitHooks("")
}

// awaitHooks waits until the client has entered every hook whose name contains text.
func (h *blockedHolder) awaitHooks(text string) {
	h.fixture.Helper()
	for _, hook := range h.hooks {
		for strings.Contains(hook.Name, text) && !h.entered[hook.Name] {
			h.entered[h.next(h.connectID, "blocked").Name] = true
		}
	}
}

func blockedLogger(fx *fixture) {
	h := fx.startDriver().block("logger", reportedTTL)
	h.proxy.reset(disconnect)
	h.send(lock("other")) // keeps the client connecting after the loss
	h.wantLosses()
}

// blockedCallbacks causes every event for which a client may have a callback.
func blockedCallbacks(fx *fixture) {
	h := fx.startDriver().block("callbacks", reportedTTL)
	h.startWatch("watched")
	h.next(h.send(Request{Op: "lead", Name: "led", YieldAfterMillis: longTTL.Milliseconds()}), "entered")
	broken := h.call(lock("broken"))
	fx.must(fx.otherClient.Break(fx.stepContext(), "broken", broken.Token, client.BreakOptions{Grace: longTTL}))
	blocker := fx.lockAsOther("handover")
	waiter := h.send(Request{Op: "lock", Names: []string{"handover"}, Prepare: true})
	fx.awaitLock("handover", 1, 1)
	fx.must(blocker.Nominate(fx.stepContext(), client.Waiter{}))
	h.next(waiter, "nominated")
	h.awaitHooks("Queued") // the client may read the holders first, which needs a connection
	h.proxy.reset(disconnect)
	h.wantLosses()
}

// blockedExporter ends a wait span during the outage. The loss ends the hold spans.
func blockedExporter(fx *fixture) {
	h := fx.startDriver().block("exporter", shortTTL)
	fx.lockAsOther("other")
	waiter := h.send(lock("other"))
	fx.awaitLock("other", 1, 1)
	h.proxy.reset(disconnect)
	h.call(Request{Op: "cancel", TargetID: waiter})
	h.wantLosses()
}

func blockedResolver(fx *fixture) {
	d := fx.startDriver()
	d.proxy.mu.Lock()
	d.proxy.endpoints[0] = strings.Replace(d.proxy.endpoints[0], "127.0.0.1", "localhost", 1)
	d.proxy.mu.Unlock()
	h := d.block("resolver", shortTTL)
	h.proxy.reset(disconnect)
	h.wantLosses()
}

// blockedCertificateFile replaces the client certificate with a named pipe that stays empty. A read
// then blocks as it does on an unreachable file server.
func blockedCertificateFile(fx *fixture) {
	d := fx.startDriver()
	connect := d.connectRequest(shortTTL)
	d.enableTLS(&connect)
	h := d.startBlockedHolder(connect)
	pipe := filepath.Join(fx.TempDir(), "pipe")
	fx.must(syscall.Mkfifo(pipe, 0o600))
	fx.must(os.Rename(pipe, connect.CertFile))
	h.proxy.reset(disconnect)
	fx.await("the client to open the certificate file", func() bool {
		writer, err := os.OpenFile(connect.CertFile, os.O_WRONLY|syscall.O_NONBLOCK, 0) // needs a reader
		if err == nil {
			fx.Cleanup(func() { fx.must(writer.Close()) })
		}
		return err == nil
	})
	h.wantLosses()
}

// enableTLS makes the proxy terminate TLS, and adds the files of a client to connect.
func (d *driver) enableTLS(connect *Request) {
	fx, tomorrow := d.fixture, time.Now().Add(24*time.Hour)
	authority, ca, err := certs.NewAuthority("test", tomorrow)
	fx.must(err)
	worker, err := authority.IssueClient("worker", tomorrow)
	fx.must(err)
	node, err := authority.IssueNode("test", "n1", []string{"127.0.0.1"}, tomorrow)
	fx.must(err)
	pair, err := tls.X509KeyPair(node.CertPEM, node.KeyPEM)
	fx.must(err)
	d.proxy.tls.Store(&tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert,
	})
	write := func(pem []byte) string {
		file := filepath.Join(fx.TempDir(), "file.pem")
		fx.must(os.WriteFile(file, pem, 0o600))
		return file
	}
	connect.CAFile = write(ca.CertPEM)
	connect.CertFile = write(worker.CertPEM)
	connect.KeyFile = write(worker.KeyPEM)
}
