//go:build unix

package gatewaycmd

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func TestExposure(t *testing.T) {
	const (
		remote = "listen-redis=0.0.0.0 "
		secure = remote + "tls-cert=a "
		lend   = " require-credential=false"
	)
	for settings, want := range map[string]string{
		"listen-redis=7379 listen-http=0.0.0.0":  "open",
		"listen-redis=localhost endpoints=:7400": "open",
		"require-credential=true":                "credential",
		"credential-file=a":                      "credential",
		"cert=a insecure=true":                   "credential",
		"cert=a" + lend:                          "open",
		"endpoints=127.0.0.1,192.0.2.1":          "set --cacert",
		"endpoints=192.0.2.1 insecure=true":      "open",
		"endpoints=192.0.2.1 cacert=a":           "open",
		"endpoints=tls://192.0.2.1":              "open",
		"listen-kubernetes=[::]:7443":            "set --tls-cert",
		remote + "insecure=false":                "set --insecure",
		remote + "insecure=true":                 "open",
		remote + "insecure=true cert=a":          "credential",
		remote + "insecure=true cert=a" + lend:   "cannot be false",
		secure:                                   "credential",
		secure + lend:                            "remove --require-credential=false",
		secure + "insecure=true" + lend:          "open",
		secure + "tls-client-ca=a":               "open",
		secure + "tls-client-ca=a cert=a":        "trusted certificate",
		secure + "tls-client-ca=a cert=a" + lend: "open",
	} {
		values := map[string]string{}
		for setting := range strings.FieldsSeq(settings) {
			flag, value, _ := strings.Cut(setting, "=")
			values[flag] = value
		}
		e := readExposure(t.Context(), func(flag string) string { return values[flag] })
		got := "open"
		switch err := e.check(); {
		case err != nil && strings.Contains(want, " ") && strings.Contains(err.Error(), want):
			got = want
		case err != nil:
			got = err.Error()
		case e.requiresCredential():
			got = "credential"
		case e.guardsIdentity():
			got = "trusted certificate"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", settings, got, want)
		}
	}
}

func TestCheckInstalled(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	dir := filepath.Join(root, "etc/systemd/system")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for variables, want := range map[string]struct{ hasNotice, hasError bool }{
		"LOCKD_LISTEN_REDIS=7379":                        {},
		"LOCKD_LISTEN_REDIS=0.0.0.0":                     {hasError: true},
		"LOCKD_LISTEN_REDIS=0.0.0.0 LOCKD_INSECURE=true": {},
		"OTEL_SDK_DISABLED=1":                            {hasNotice: true},
		"LOCKD_CERT=a":                                   {hasNotice: true},
		"LOCKD_CERT=a LOCKD_REQUIRE_CREDENTIAL=false":    {},
	} {
		unit := fmt.Appendf(nil, "ExecStart=%q gateway\nEnvironment=%s\n", self, variables)
		if err := os.WriteFile(filepath.Join(dir, installed.Gateway), unit, 0o600); err != nil {
			t.Fatal(err)
		}
		notice, err := CheckInstalled(t.Context(), root)
		if (len(notice) > 0) != want.hasNotice || (err != nil) != want.hasError {
			t.Errorf("%s: got the notice %q and the error %v, want %+v", variables, notice, err, want)
		}
	}
}

// combinations returns every concatenation of one item from each list.
func combinations(lists ...[]string) []string {
	if len(lists) == 0 {
		return []string{""}
	}
	var result []string
	for _, rest := range combinations(lists[1:]...) {
		for _, item := range lists[0] {
			result = append(result, item+" "+rest)
		}
	}
	return result
}

// TestRemoteCallersAreAuthenticated starts a gateway beyond loopback with each combination of
// settings. The nodes allow anonymous clients every lock, so only the gateway can reject a caller.
func TestRemoteCallersAreAuthenticated(t *testing.T) {
	tier.System(t)
	t.Parallel()
	n := &setupNode{t: t, dir: t.TempDir()}
	clitest.GenerateFiles(t, commands, n.dir, "setup n1=127.0.0.1")
	clitest.GenerateFiles(t, commands, n.dir, "tls node --cluster-name gateway gateway=locks.example.org")
	credential := clitest.WriteFile(t, "credential", "app")
	rules := "identities:\n" + clitest.IdentityYAML("app", `hold: ""`) + `anonymous: { may: [{ hold: "" }] }`
	member := n.callerTLS()
	pair, err := certfile.LoadKeyPair(n.path("admin.pem"), n.path("admin.key"))
	if err != nil {
		t.Fatal(err)
	}
	member.Certificates = []tls.Certificate{pair}

	for _, accessFile := range []string{"", clitest.WriteFile(t, "access.yaml", rules)} {
		endpoint := clitest.StartServer(t, func(_ int, c *lockd.Config) {
			c.AccessFile = accessFile
			files := &config.Values{TLSCert: n.path("n1.pem"), TLSKey: n.path("n1.key")}
			if _, err := config.OpenTLS(files, c); err != nil {
				t.Fatal(err)
			}
		})
		const withTLS = "--tls-cert gateway.pem --tls-key gateway.key"
		for _, flags := range combinations(
			[]string{"--listen-redis 0.0.0.0:0", "--listen-kubernetes 0.0.0.0:0"},
			[]string{"", withTLS, withTLS + " --tls-client-ca ca.pem"},
			[]string{"", "--credential-file " + credential, "--cert gateway.pem --key gateway.key"},
			[]string{"", "--require-credential=true", "--require-credential=false"},
		) {
			has := func(text string) bool { return strings.Contains(flags, text) }
			t.Logf("access file %q, flags %s", accessFile, flags)
			g := newGatewayProcess(t, endpoint, strings.Fields("--cacert ca.pem "+flags)...)
			g.Dir = n.dir
			g.Start()
			if !has("--tls-cert") || (has("=false") && !has("--tls-client-ca")) {
				if code := g.ExitCode(); code != exit.Usage {
					t.Errorf("got exit code %d, want %d", code, exit.Usage)
				}
				continue
			}
			g.WaitForLog("msg=ready|has no access rules")
			g.expectStrangersRejected(n.callerTLS())
			if accessFile != "" || (has("--tls-client-ca") && !has("=true")) {
				g.tls = member
				g.expect(g.redis("AUTH app", "SET job me NX", "DEL job"), ":1")
			}
			g.Signal(os.Kill)
			g.ExitCode()
		}
	}
}

// expectStrangersRejected checks that callers without a certificate or a valid credential can
// neither change nor read a lock, with TLS or in plaintext.
func (g *gatewayProcess) expectStrangersRejected(withTLS *tls.Config) {
	g.t.Helper()
	for _, transport := range []*tls.Config{nil, withTLS} {
		for _, password := range []string{"", "wrong"} {
			g.tls, g.token = transport, password
			auth := fmt.Sprintf("AUTH %q", password)
			for _, reply := range []string{g.redis(auth, "SET job me NX"), g.redis(auth, "EXISTS job")} {
				if strings.IndexAny(reply, "+:$") == 0 {
					g.t.Errorf("password %q: got the Redis reply %q, want an error", password, reply)
				}
			}
			if response := g.get(listenerKubernetes, leasePath); strings.HasPrefix(response, "404 ") {
				g.t.Errorf("token %q: the caller has read a Lease: %s", password, response)
			}
		}
	}
}
