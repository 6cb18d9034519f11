//go:build unix

package clustercmd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestHealth checks that a node is live while it waits for its peers, and ready once it serves
// requests. The HTTP address can also come from the node's settings.
func TestHealth(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	address := clitest.StartCluster(t, 1).Addresses(0).HTTP
	file := clitest.WriteFile(t, "lockd.yaml", "listen_http: "+address+"\n")
	waitingAddrs := clitest.StartWaitingNode(t)
	for _, test := range []struct {
		args     string
		code     int
		wantText string
	}{
		{"health --http " + address, 0, "ok\n"},
		{"health --ready --http " + address, 0, "ready\n"},
		{"health --ready --config " + file, 0, "ready\n"},
		{"health --listen-http " + address, 0, "ok\n"},
		{"health --http " + waitingAddrs.HTTP, 0, "ok\n"},
		{"health --ready --http " + waitingAddrs.HTTP, 1, "waiting for n2, n3"},
		{"health --listen-http off", 1, "has no HTTP port: listen_http is off"},
		{"health --http 127.0.0.1:1", 1, "no node is listening"},
	} {
		stdout, stderr, code := clitest.Run(t, "", strings.Fields(test.args)...)
		if code != test.code || !strings.Contains(stdout+stderr, test.wantText) {
			t.Errorf("%s: got exit code %d (want %d), output:\n%s%s", test.args, code, test.code, stdout, stderr)
		}
	}
}

// TestLocalNodeWithTLS checks two commands against a local HTTP port that requires TLS. "lockd
// health" must succeed without a CA certificate and must not send the credential. "lockd doctor"
// must report the missing CA certificate, rather than conclude that the port belongs to some other
// program.
func TestLocalNodeWithTLS(t *testing.T) {
	tier.System(t)
	t.Parallel()
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(r.URL.Path + r.Header.Get("Authorization")))
	}))
	t.Cleanup(node.Close)
	stdout, stderr, code := runInProcess(t, "health", "--ready", "--tls",
		"--listen-http", node.Listener.Addr().String(),
		"--credential-file", clitest.WriteFile(t, "credential", "secret"))
	if code != 0 || stdout != "/ready" {
		t.Errorf("health: got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	address := clitest.StartCluster(t, 1, func(_ int, c *lockd.Config) {
		c.ClientTLS, c.NoLoopbackTrust = node.TLS, true
	}).Addresses(0).HTTP
	if _, stderr, code = runInProcess(t, "health", "--ready", "--listen-http", address); code != 0 {
		t.Errorf("health without TLS settings: got exit code %d, stderr: %s", code, stderr)
	}
	_, stderr, code = runInProcess(t, "doctor", "--listen-http", address, "--listen-client",
		"127.0.0.1:0", "--listen-raft", "127.0.0.1:0", "--data-dir", t.TempDir())
	if code != exit.Unavailable || !strings.Contains(stderr, "pass the CA certificate") {
		t.Errorf("doctor: got exit code %d (want %d), stderr: %s", code, exit.Unavailable, stderr)
	}
}

// TestHealthProbesGateway checks "lockd health" in the environment of a gateway. The Helm chart and
// the container image use it as the gateway's probe.
func TestHealthProbesGateway(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, _ := clitest.StartServerAndClient(t)
	g := clitest.NewProcess(t, endpoint, "gateway", "--listen-redis", "0", "--listen-http", "0").Start()
	g.WaitForLog("msg=ready")
	address := g.WaitForLog(`msg=listening protocol=http address=(\S+)`)
	ca, _ := clitest.SelfSignedCert(t)
	probe := clitest.NewProcess(t, endpoint, "health", "--ready", "--timeout", clitest.Timeout.String())
	probe.Env = append(probe.Env, "LOCKD_LISTEN_HTTP="+address, "LOCKD_CACERT="+ca,
		"LOCKD_LISTEN_REDIS=0", "LOCKD_TLS_CERT="+ca)
	if code := probe.Start().ExitCode(); code != 0 || probe.ErrBuf.String() != "" {
		t.Errorf("lockd health: got exit code %d, stderr %q; want 0 and no message", code, probe.ErrBuf.String())
	}
}
