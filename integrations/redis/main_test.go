//go:build unix

package redis_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/seeds"
)

func TestMain(m *testing.M) {
	goredis.SetLogger(silentLogger{})
	gatewaytest.Main(m)
}

// silentLogger discards the messages that go-redis logs while a gateway is down.
type silentLogger struct{}

func (silentLogger) Printf(context.Context, string, ...any) {}

// seed returns the seed of a random test, and logs it.
func seed(t *testing.T) uint64 {
	t.Helper()
	n := seeds.First(t)
	t.Logf("LOCKD_SEED=%d", n)
	return n
}

// size returns short with the -short flag, and long otherwise.
func size(short, long int) int {
	if testing.Short() {
		return short
	}
	return long
}

// findProgram returns the first program of that name on the PATH for which accept returns true.
// Debian and conda-forge install different versions under the same name.
func findProgram(t *testing.T, name, requirement string, accept func(path string) bool) string {
	t.Helper()
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && accept(path) {
			return path
		}
	}
	prereq.Missing(t, "the PATH contains no "+name+" "+requirement)
	return ""
}

// newGoRedis returns a go-redis client that is closed when the test ends.
func newGoRedis(t *testing.T, url, caFile string, protocol int) *goredis.Client {
	t.Helper()
	options, err := goredis.ParseURL(url)
	check.OK(t, err)
	options.Protocol = protocol
	if options.TLSConfig != nil {
		options.TLSConfig.MinVersion, options.TLSConfig.RootCAs = tls.VersionTLS13, x509.NewCertPool()
		options.TLSConfig.RootCAs.AppendCertsFromPEM([]byte(check.Read(t, caFile)))
	}
	c := goredis.NewClient(options)
	t.Cleanup(func() { _ = c.Close() }) // the gateway may be down
	return c
}
