package lockd_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// registered finds where the HTTP port gets its paths.
var registered = regexp.MustCompile(`(?:Handle|HandleFunc|Report)\((?:mux, )?"(?:[A-Z]+ )?(/[^"{]*)`)

// TestPathsInTheTableOfRights: the manual tells of every path of the HTTP port which right it needs.
func TestPathsInTheTableOfRights(t *testing.T) {
	needs := docgen.Rights(t, "../docs/security.md", "paths")
	own, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	port, err := filepath.Glob("../internal/frontend/admin/*.go")
	if err != nil {
		t.Fatal(err)
	}
	paths := 0
	for _, file := range append(own, port...) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range registered.FindAllStringSubmatch(string(text), -1) {
			if _, told := needs[m[1]]; !told && !strings.HasPrefix(m[1], "/v1/") && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("the table of docs/security.md lacks %s, of %s", m[1], file)
			}
			paths++
		}
	}
	if paths < len(needs)-1 {
		t.Errorf("%d paths were found, and the table has %d", paths, len(needs))
	}
}

// TestHTTPPortWithRules: once others reach the port, only probes and administrators get an answer, over TLS. Orders and refusals are audited.
func TestHTTPPortWithRules(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "access.yaml")
	hash := func(credential string) string { return access.HashOf([]byte(credential)).String() }
	file := "identities:\n  oncall: { credentials: ['" + hash("on call") + "'], may: [{ admin: true }] }\n  robot: { certificates: [Lockd Test], may: [{ admin: true }] }\n  team: { credentials: ['" + hash("team") + "'], may: [{ hold: '' }] }\n" +
		"  other: { credentials: ['" + hash("other") + "'], may: [{ hold: other/ }] }\n"
	if err := os.WriteFile(rules, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	identity, authority := certify(t)
	demanding := identity.Clone()
	demanding.ClientAuth, demanding.ClientCAs = tls.RequireAndVerifyClientCert, authority
	var mu sync.Mutex
	var audited []string
	cluster := testcluster.Start(t, 1, testcluster.OpenHTTP, func(_ int, c *lockd.Config) {
		c.DataDir, c.Memory, c.AccessFile, c.ClientTLS = "", true, rules, demanding
		c.Pprof, c.Metrics = true, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		c.Audit = func(r lockd.AuditRecord) {
			mu.Lock()
			defer mu.Unlock()
			audited = append(audited, r.Identity+" "+r.Request+" "+r.Outcome)
		}
	})
	port := "https://" + cluster.Addresses(0).HTTP
	browser := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority, MinVersion: tls.VersionTLS13}}}
	defer browser.CloseIdleConnections()
	ask := func(method, path, credential string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, port+path, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		if credential != "" {
			r.Header.Set("Authorization", "Bearer "+credential)
		}
		answer, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(answer.Body)
		if err := answer.Body.Close(); err != nil {
			t.Fatal(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		return answer.StatusCode, string(body)
	}
	for path, need := range docgen.Rights(t, "../docs/security.md", "paths") {
		if strings.HasPrefix(path, "/v1/") { // it stands for others
			continue
		}
		if need.Right == "none" {
			if strings.HasSuffix(path, "/") {
				path += "index.html"
			}
			for _, method := range []string{http.MethodGet, http.MethodHead} {
				if status, _ := ask(method, path, ""); status != http.StatusOK {
					t.Errorf("%s %s asks for a right: %d", method, path, status)
				}
			}
			continue
		}
		for _, method := range []string{http.MethodGet, http.MethodPost} { // a path has one of them, and the other is refused to all in another way
			team := http.StatusForbidden
			if need.Right == "see" && method == http.MethodGet {
				team = http.StatusOK
			}
			for credential, want := range map[string]int{
				"": http.StatusUnauthorized, "wrong": http.StatusUnauthorized, "team": team, "other": http.StatusForbidden,
			} {
				if status, _ := ask(method, path, credential); status != want && (need.Right != "see" || method == http.MethodGet) {
					t.Errorf("%s %s with credential %q: %d, want %d", method, path, credential, status, want)
				}
			}
			status, text := ask(method, path, "on call")
			if status == http.StatusUnauthorized || status == http.StatusForbidden || strings.Contains(text, "page not found") {
				t.Errorf("%s %s by an administrator: %d %s", method, path, status, text)
			}
		}
	}
	certified := identity.Clone()
	certified.RootCAs = authority
	robot := http.Client{Transport: &http.Transport{TLSClientConfig: certified}}
	defer robot.CloseIdleConnections()
	answer, err := robot.Get(port + "/status")
	if err != nil {
		t.Fatal(err)
	}
	if _ = answer.Body.Close(); answer.StatusCode != http.StatusOK {
		t.Errorf("an administrator with a certificate gets %s", answer.Status)
	}
	for credential, want := range map[string]int{"": http.StatusUnauthorized, "wrong": http.StatusUnauthorized, "team": http.StatusOK} {
		if status, text := ask(http.MethodGet, "/v1/locks", credential); status != want {
			t.Errorf("the API with credential %q: %d %s, want %d", credential, status, text, want)
		}
	}
	if answer, err = robot.Get(port + "/v1/me"); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(answer.Body)
	if _ = answer.Body.Close(); err != nil || !strings.Contains(string(text), `"identity": "robot"`) {
		t.Errorf("to the API somebody with a certificate is %s", text)
	}
	mu.Lock()
	all := strings.Join(audited, "\n")
	mu.Unlock()
	for _, want := range []string{
		"team GET /snapshot Forbidden", " POST /cluster/order Unauthorized", "oncall POST /doctor OK", "oncall GET /snapshot OK",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("%q is not audited:\n%s", want, all)
		}
	}
	// A snapshot contains secrets, so it is the only permitted read that is audited.
	if strings.Contains(all, "GET /health") || strings.Count(all, "oncall GET") != 1 {
		t.Errorf("reads are audited:\n%s", all)
	}

	if err := os.WriteFile(rules, []byte("identities: {}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := cluster.Server(0).ReloadAccess(); err != nil {
		t.Fatal(err)
	}
	if status, _ := ask(http.MethodGet, "/status", "on call"); status != http.StatusUnauthorized {
		t.Errorf("somebody who was removed still gets %d", status)
	}
}

// TestClientsUnderRules: what a deadlock says to somebody, and how a wait ends that is not allowed any more.
func TestClientsUnderRules(t *testing.T) {
	file := filepath.Join(t.TempDir(), "access.yaml")
	allow := func(ofB string) {
		t.Helper()
		text := fmt.Sprintf("identities:\n  a: { credentials: ['%v'], may: [{ hold: '' }] }\n  b: { credentials: ['%v'], may: [{ hold: [%s] }] }\n",
			access.HashOf([]byte("a")), access.HashOf([]byte("b")), ofB)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	allow("both/, own/")
	server, endpoint, _, _ := runNode(t, lockd.Config{Memory: true, AccessFile: file, ListenClient: "127.0.0.1:0", ListenRaft: "127.0.0.1:0", ListenHTTP: lockd.Off})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	as := func(credential string) *client.Client {
		t.Helper()
		c, err := client.New(client.Config{Endpoints: []string{endpoint}, Credential: []byte(credential)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close(context.WithoutCancel(ctx)) })
		return c
	}
	a, other, b := as("a"), as("a"), as("b")
	lock := func(c *client.Client, name string) *client.Lock {
		t.Helper()
		l, err := c.Lock(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	wait := func(ctx context.Context, c *client.Client, name string) <-chan error { // until it is in the queue
		t.Helper()
		ended := make(chan error, 1)
		go func() {
			_, err := c.Lock(ctx, name)
			ended <- err
		}()
		for {
			if info, err := a.Get(ctx, name); err != nil {
				t.Fatal(err)
			} else if info.Waiting > 0 {
				return ended
			}
		}
	}
	for raised := false; !raised; { // before that, a request does not say under which hold it is made
		status, err := a.Status(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		raised = status.ClusterVersion >= locktable.VersionMax
	}
	first, second, third := lock(a, "both/1"), lock(other, "secret"), lock(b, "both/2")
	wait(second.Context(), other, "both/2")
	wait(first.Context(), a, "secret")
	_, err := b.Lock(third.Context(), "both/1")
	if !errors.Is(err, client.ErrDeadlock) || !strings.Contains(err.Error(), "a lock that you may not see") || strings.Contains(err.Error(), "secret") {
		t.Errorf("a deadlock: %v", err)
	}

	refused := wait(ctx, b, "both/1")
	allow("own/")
	if err := server.ReloadAccess(); err != nil {
		t.Fatal(err)
	}
	if err := <-refused; !errors.Is(err, client.ErrForbidden) {
		t.Errorf("a wait that is not allowed any more: %v", err)
	}
	if err := first.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	lock(other, "both/1") // b has left the queue
}

// TestCertificatesOfClients: a certificate says who a client is, and a credential goes before it.
func TestCertificatesOfClients(t *testing.T) {
	file := filepath.Join(t.TempDir(), "access.yaml")
	text := "identities:\n  robot: { certificates: lockd test, may: { hold: jobs/ } }\n  reader: { credentials: '" + access.HashOf([]byte("read")).String() + "', may: { see: '' } }\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	identity, authority := certify(t)
	node, own := identity.Clone(), identity.Clone()
	node.ClientAuth, node.ClientCAs, own.RootCAs = tls.VerifyClientCertIfGiven, authority, authority
	_, endpoint, _, _ := runNode(t, lockd.Config{
		Memory: true, AccessFile: file, ClientTLS: node, ListenClient: "127.0.0.1:0", ListenRaft: "127.0.0.1:0", ListenHTTP: lockd.Off,
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for _, test := range []struct {
		what string
		c    client.Config
		want error
	}{
		{"a certificate", client.Config{TLS: own}, nil},
		{"a certificate and a credential", client.Config{TLS: own, Credential: []byte("read")}, client.ErrForbidden},
		{"neither", client.Config{TLS: &tls.Config{RootCAs: authority, MinVersion: tls.VersionTLS13}}, client.ErrUnauthenticated},
	} {
		test.c.Endpoints = []string{endpoint}
		c, err := client.New(test.c)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.TryLock(ctx, "jobs/a"); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", test.what, err, test.want)
		}
		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
	}
}

// TestClientThatSaysItIsANode gets no further than that: nodes pass on what no rule was asked about.
func TestClientThatSaysItIsANode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		file string
		want wire.Type
	}{{file, wire.TypeGoodbye}, {"", wire.TypeWelcome}} {
		node, endpoint, _, _ := runNode(t, lockd.Config{Memory: true, AccessFile: test.file, ListenClient: "127.0.0.1:0", ListenRaft: "127.0.0.1:0", ListenHTTP: lockd.Off})
		cluster := connect(t, dialTCP, endpoint).welcome.Cluster
		conn, err := dialTCP(t.Context(), endpoint)
		if err != nil {
			t.Fatal(err)
		}
		c := newRaw(t, conn)
		hello := &wire.Hello{Magic: wire.Magic, VersionMin: 1, VersionMax: 1, Role: wire.RoleNode, Cluster: cluster}
		member := statusOf(t, node).ID // any other ID is rejected even without rules
		if _, err := fmt.Sscanf(member, "%d.%x", &hello.Node, &hello.Directory); err != nil {
			t.Fatal(err)
		}
		if err := c.send(hello); err != nil {
			t.Fatal(err)
		}
		if m, err := c.read(10 * time.Second); err != nil || m.Type() != test.want {
			t.Errorf("with the rules %q: %+v, %v; want %v", test.file, m, err, test.want)
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestRulesNeedNodesThatProveIt: anybody could say that it is a node, and pass on what no rule allows.
func TestRulesNeedNodesThatProveIt(t *testing.T) {
	c := lockd.Config{Name: "n1", DataDir: t.TempDir(), AccessFile: "access.yaml", InitialCluster: []lockd.Member{{Name: "n1", Raft: "127.0.0.1:1"}, {Name: "n2", Raft: "127.0.0.1:2"}}}
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "AccessFile needs certificates of the nodes") {
		t.Errorf("%v", err)
	}
	c.AccessFile = ""
	if err := c.Validate(); err != nil {
		t.Errorf("without rules: %v", err)
	}
}
