//go:build unix

package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/lockd"
)

// A gatewayProcess is a running "lockd gateway".
type gatewayProcess struct {
	*process
	tls *tls.Config // for the connections of the test; nil for plaintext
}

// newGatewayProcess returns an unstarted gateway with all listeners on unused loopback ports.
func newGatewayProcess(t *testing.T, endpoint string, args ...string) *gatewayProcess {
	t.Helper()
	p := newProcess(t, endpoint, append([]string{"gateway", "--timeout", testTimeout.String()}, args...)...)
	p.Env = append(p.Env, "LOCKD_LISTEN_REDIS=0", "LOCKD_LISTEN_KUBERNETES=:0", "LOCKD_LISTEN_HTTP=127.0.0.1:0")
	return &gatewayProcess{process: p}
}

// startGateway starts a gateway and waits until it is ready.
func startGateway(t *testing.T, endpoint string, args ...string) *gatewayProcess {
	t.Helper()
	g := newGatewayProcess(t, endpoint, args...)
	g.start()
	g.waitForLog("msg=ready")
	return g
}

// waitForLog waits for a match of pattern in the log, and returns its last submatch.
func (g *gatewayProcess) waitForLog(pattern string) string {
	g.t.Helper()
	var match []string
	defer func() {
		if match == nil {
			g.t.Logf("gateway log:\n%s", g.stderr.String())
		}
	}()
	re := regexp.MustCompile(pattern)
	waitFor(g.t, pattern, func() bool {
		match = re.FindStringSubmatch(g.stderr.String())
		return match != nil
	})
	return match[len(match)-1]
}

func (g *gatewayProcess) address(listener string) string {
	g.t.Helper()
	return "127.0.0.1:" + netaddr.Port(g.waitForLog("msg=listening protocol="+listener+` address=(\S+)`))
}

// redis sends inline commands on a new connection. It returns the first line of the last reply, or
// the error of the connection.
func (g *gatewayProcess) redis(commands ...string) (reply string) {
	g.t.Helper()
	conn, err := new(net.Dialer).DialContext(g.t.Context(), "tcp", g.address(listenerRedis))
	if err != nil {
		return err.Error()
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	if g.tls != nil {
		conn = tls.Client(conn, g.tls)
	}
	replies := bufio.NewReader(conn)
	for _, command := range commands {
		if _, err = io.WriteString(conn, command+"\r\n"); err == nil {
			reply, err = replies.ReadString('\n')
		}
		if err != nil {
			return err.Error()
		}
	}
	return strings.TrimSpace(reply)
}

// get returns the status code and the body of a response, or the error of the request.
func (g *gatewayProcess) get(listener, path string) string {
	g.t.Helper()
	scheme := "http://"
	if g.tls != nil && listener != listenerHTTP {
		scheme = "https://"
	}
	request, err := http.NewRequestWithContext(g.t.Context(), http.MethodGet, scheme+g.address(listener)+path, nil)
	if err != nil {
		g.t.Fatal(err)
	}
	response, err := (&http.Transport{TLSClientConfig: g.tls, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

func (g *gatewayProcess) expect(got, want string) {
	g.t.Helper()
	if !strings.Contains(got, want) {
		g.t.Errorf("got %q, want it to contain %q; gateway log:\n%s", got, want, g.stderr.String())
	}
}

const leasePath = "/apis/coordination.k8s.io/v1/namespaces/a/leases/b"

func TestGatewayServesUntilSignal(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	g := startGateway(t, endpoint)
	g.expect(g.redis("SET job me NX"), "+OK")
	g.expect(g.get(listenerKubernetes, leasePath), `"reason":"NotFound"`)
	g.expect(g.get(listenerHTTP, "/ready"), "200 ready")

	// The Helm chart and the container image use "lockd health" as the gateway's probe.
	ca, _ := newSelfSignedCert(t)
	probe := newProcess(t, endpoint, "health", "--ready", "--timeout", testTimeout.String())
	probe.Env = append(probe.Env, "LOCKD_LISTEN_HTTP="+g.address(listenerHTTP), "LOCKD_CACERT="+ca,
		"LOCKD_LISTEN_REDIS=0", "LOCKD_TLS_CERT="+ca)
	if code := probe.start().exitCode(); code != 0 || probe.stderr.String() != "" {
		t.Errorf("lockd health: got exit code %d, stderr %q; want 0 and no message", code, probe.stderr.String())
	}

	second := newGatewayProcess(t, endpoint, "--listen-redis", g.address(listenerRedis))
	if code := second.start().exitCode(); code != exit.Failure {
		t.Errorf("gateway on a port in use: got exit code %d, want %d", code, exit.Failure)
	}
	second.expect(second.stderr.String(), "choose another port")

	checkGatewayMetrics(t, g.get(listenerHTTP, "/metrics"))
	g.signal(syscall.SIGTERM)
	if code := g.exitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0; log:\n%s", code, g.stderr.String())
	}
	if _, holders := lockCounts(t, c, "job"); holders != 1 {
		t.Errorf("the lock has %d holders after the gateway has exited, want 1", holders)
	}
}

// checkGatewayMetrics checks that docs/gateway.md lists the gateway's metrics.
func checkGatewayMetrics(t *testing.T, metrics string) {
	t.Helper()
	table := "| Name | Type | Labels | Description |\n|---|---|---|---|\n"
	family := regexp.MustCompile(`(?m)^# HELP (lockd_gateway_\w+) (.*)\n# TYPE \w+ (\w+)\n(.*)`)
	for _, m := range family.FindAllStringSubmatch(metrics, -1) {
		var labels []string
		for _, label := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(m[4], -1) {
			if label[1] != "le" {
				labels = append(labels, label[1])
			}
		}
		if labels == nil {
			labels = []string{"-"}
		}
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", m[1], m[3], strings.Join(labels, ", "), m[2])
	}
	docgen.Check(t, docPath("gateway.md"), "metrics", table)
}

func TestGatewayStartsWithoutCluster(t *testing.T) {
	t.Parallel()
	proxy := newPartitionProxy(t) // does not respond until it is started
	g := newGatewayProcess(t, proxy.Addr().String())
	dir, err := os.MkdirTemp("", "notify") //nolint:usetesting // the path of t.TempDir can be too long
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket, err := new(net.ListenConfig).ListenPacket(t.Context(), "unixgram", filepath.Join(dir, "socket"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	nextState := func() string {
		_ = socket.SetDeadline(time.Now().Add(testTimeout))
		state := make([]byte, 4096)
		n, _, err := socket.ReadFrom(state)
		if err != nil {
			t.Fatal(err)
		}
		return string(state[:n])
	}
	g.Env = append(g.Env, "NOTIFY_SOCKET="+socket.LocalAddr().String())
	g.start()
	g.expect(nextState(), "READY=1")
	g.expect(g.get(listenerHTTP, "/health"), "200 ok")
	g.expect(g.get(listenerHTTP, "/ready"), "503 not ready")

	proxy.start(t, startServer(t, func(_ int, c *lockd.Config) { c.MaxClusterVersion = 5 }))
	g.expect(nextState(), "STATUS=not ready")
	g.waitForLog(`msg="not ready" error=".*requires cluster version 6`)
}

func TestGatewayExplainsMissingTLS(t *testing.T) {
	t.Parallel()
	cert, key := newSelfSignedCert(t)
	pair, err := loadKeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	g := newGatewayProcess(t, startServer(t, func(_ int, c *lockd.Config) {
		c.ClientTLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	}))
	g.start()
	g.waitForLog(`msg="not ready" .*--cacert`)
}

func TestGatewayIdentity(t *testing.T) {
	t.Parallel()
	rules := "identities:\n" + identityYAML("own", "hold: own/") + identityYAML("caller", "hold: caller/")
	var audit syncBuffer
	endpoint := startServer(t, func(_ int, c *lockd.Config) {
		c.AccessFile = writeFile(t, "access.yaml", rules)
		c.Audit = func(r lockd.AuditRecord) { fmt.Fprintln(&audit, r.Identity, r.Request, r.Lock) }
	})
	credential := "--credential-file=" + writeFile(t, "credential", "own")

	sidecar := startGateway(t, endpoint, credential)
	sidecar.expect(sidecar.redis("SET own/a me NX"), "+OK")
	sidecar.expect(sidecar.redis("SET caller/a me NX"), "-NOPERM")
	sidecar.expect(sidecar.redis("AUTH caller", "SET caller/a me NX"), "+OK")
	for _, record := range []string{"own UpdateKeys own/a\n", "caller UpdateKeys caller/a\n"} {
		waitFor(t, "the audit record "+record, func() bool { return strings.Contains(audit.String(), record) })
	}

	rejected := newGatewayProcess(t, endpoint, "--credential-file="+writeFile(t, "credential", "wrong"))
	rejected.start()
	rejected.expect(rejected.waitForLog(`unknown credential.* hint=(.*)`), diagnose.UnknownCredentialHint[:20])

	// One listener that is not on loopback affects both protocols.
	shared := startGateway(t, endpoint, credential, "--listen-kubernetes", "0.0.0.0:0")
	shared.expect(shared.redis("SET own/b me NX"), "-NOAUTH")
	shared.expect(shared.get(listenerKubernetes, leasePath), "401 ")
	shared.expect(shared.redis("AUTH wrong"), "-WRONGPASS")
	shared.expect(shared.redis("AUTH caller", "SET own/b me NX"), "-NOPERM")
	shared.expect(shared.redis("AUTH caller", "SET caller/b me NX"), "+OK")
}

func TestGatewayTLS(t *testing.T) {
	t.Parallel()
	endpoint, _ := startServerAndClient(t)
	cert, key := newSelfSignedCert(t)
	clientCert, clientKey := newSelfSignedCert(t)
	g := startGateway(t, endpoint, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", clientCert)
	trustCurrentCert := func() {
		pem, err := os.ReadFile(cert)
		if g.tls.RootCAs = x509.NewCertPool(); err != nil || !g.tls.RootCAs.AppendCertsFromPEM(pem) {
			t.Fatalf("load %s: %v", cert, err)
		}
	}
	if reply := g.redis("PING"); reply == "+PONG" {
		t.Error("the gateway accepts plaintext")
	}
	g.tls = &tls.Config{ServerName: "127.0.0.1"}
	trustCurrentCert()
	if reply := g.redis("PING"); reply == "+PONG" {
		t.Error("the gateway accepts a Redis client without a certificate")
	}
	if response := g.get(listenerKubernetes, leasePath); strings.HasPrefix(response, "404 ") {
		t.Error("the gateway accepts a Kubernetes client without a certificate")
	}
	pair, err := loadKeyPair(clientCert, clientKey)
	if err != nil {
		t.Fatal(err)
	}
	g.tls.Certificates = []tls.Certificate{pair}
	g.expect(g.redis("PING"), "+PONG")

	newCert, newKey := newSelfSignedCert(t)
	for from, to := range map[string]string{newCert: cert, newKey: key} {
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	g.signal(syscall.SIGHUP)
	g.waitForLog("reloaded TLS files")
	trustCurrentCert()
	g.expect(g.redis("PING"), "+PONG")
	g.expect(g.get(listenerKubernetes, leasePath), `"reason":"NotFound"`)
	g.expect(g.get(listenerHTTP, "/metrics"), "lockd_tls_cert_expiry_seconds")
}

func TestGatewayShutdownDoesNotWaitForCluster(t *testing.T) {
	t.Parallel()
	endpoint, _ := startServerAndClient(t)
	for name, signals := range map[string]int{"--drain-timeout=1ms": 1, "--drain-timeout=1h": 2} {
		proxy := newPartitionProxy(t)
		proxy.start(t, endpoint)
		g := startGateway(t, proxy.Addr().String(), name, "--timeout=1h")
		proxy.partition()
		response := make(chan string, 1)
		go func() { response <- g.get(listenerKubernetes, leasePath) }()
		connected := regexp.MustCompile(`lockd_gateway_connections\{.*"kubernetes"\} 1`)
		waitFor(t, "the connection", func() bool { return connected.MatchString(g.get(listenerHTTP, "/metrics")) })
		for range signals {
			g.signal(syscall.SIGTERM)
			g.waitForLog("shutting down gracefully")
		}
		if code := g.exitCode(); code != 0 {
			t.Errorf("%s: got exit code %d, want 0; log:\n%s", name, code, g.stderr.String())
		}
		<-response
	}
}
