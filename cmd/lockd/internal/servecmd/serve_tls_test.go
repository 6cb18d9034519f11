//go:build unix

package servecmd

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestServeMutualTLS connects with various TLS flags to a node that requires client certificates.
func TestServeMutualTLS(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	cert, key := clitest.SelfSignedCert(t)
	otherCert, otherKey := clitest.SelfSignedCert(t)
	p, log := clitest.NewServeProcess(t, "--dev", "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", cert)
	p.Start()
	serving := clitest.WaitForRecord(t, log, "serving")
	endpoint, ok := serving["client"].(string)
	if !ok {
		t.Fatal("log record has no client address")
	}
	http, _ := serving["http"].(string)
	stdout, _, _ := clitest.Run(t, endpoint, "doctor", "--http", http)
	if !strings.Contains(stdout, "the certificate is valid for another 1h") &&
		!strings.Contains(stdout, "the certificate is valid for another 59m") {
		t.Errorf("doctor does not report the validity of the certificate:\n%s", stdout)
	}
	var cases sync.WaitGroup // most cases wait for the timeout
	defer cases.Wait()
	for _, test := range []struct {
		flags    []string
		code     int
		wantText string
	}{
		{[]string{"--cacert", cert, "--cert", cert, "--key", key}, 0, ""},
		{[]string{"--cacert", cert}, exit.Unavailable, "certificate required"},
		{[]string{"--cacert", cert, "--cert", otherCert, "--key", otherKey}, exit.Unavailable, "tls: "},
		{
			[]string{"--cacert", otherCert, "--cert", cert, "--key", key},
			exit.Unavailable,
			"signed by unknown authority",
		},
		{
			[]string{"--cacert", cert, "--cert", cert, "--key", key, "--server-name", "elsewhere"},
			exit.Unavailable,
			"elsewhere",
		},
		{[]string{"--cert", cert}, exit.Usage, "--cert and --key must be used together"},
		{[]string{"--cacert", key}, exit.Failure, "contains no PEM certificate"},
		{[]string{"--cacert", "no.pem"}, exit.Failure, "no.pem"},
		{nil, exit.Unavailable, "requires TLS"},
	} {
		timeout := clitest.Timeout
		if test.code == exit.Unavailable {
			timeout = 3 * time.Second
		}
		cases.Go(func() {
			t.Run(test.wantText, func(t *testing.T) {
				args := append(test.flags, "lock", "a", "--timeout", timeout.String(), "--", "true")
				_, stderr, code := clitest.Run(t, endpoint, args...)
				if code != test.code || !strings.Contains(stderr, test.wantText) {
					t.Errorf("%v: got exit code %d, want %d; stderr: %s", test.flags, code, test.code, stderr)
				}
			})
		})
	}
}
