//go:build unix

package gatewaytest

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// A Gateway is a "lockd gateway" process. Its addresses stay the same across restarts. It has no
// credential of its own, so its callers must authenticate if the cluster has access rules. Its
// methods are not safe for concurrent use.
type Gateway struct {
	// Redis and Kubernetes are the listen addresses, as host:port.
	Redis, Kubernetes string

	t       testing.TB
	command []string
	log     string // path of the output of the current process
	kill    context.CancelFunc
	exited  chan struct{}
}

// StartGateway starts a gateway with additional flags, and waits until it listens. The gateway is
// killed when t ends, and its log is printed if t has failed.
func (c *Cluster) StartGateway(t testing.TB, flags ...string) *Gateway {
	t.Helper()
	host := testcluster.ReserveLoopback(t)
	g := &Gateway{
		Redis: net.JoinHostPort(host, "7379"), Kubernetes: net.JoinHostPort(host, "7443"),
		t: t, log: filepath.Join(t.TempDir(), "gateway.log"),
	}
	g.command = append([]string{
		c.Binary(), "gateway", "-e", strings.Join(c.endpoints, ","),
		"--listen-redis", g.Redis, "--listen-kubernetes", g.Kubernetes,
	}, flags...)
	if c.security != nil {
		cert, key := c.security.issue(t, "gateway-"+strings.ReplaceAll(host, ".", "-"), host)
		g.command = append(g.command, "--cacert", c.CAFile, "--tls-cert", cert, "--tls-key", key)
	}
	t.Cleanup(func() {
		g.Kill()
		if t.Failed() {
			t.Logf("log of the gateway at %s:\n%s", host, g.Log())
		}
	})
	g.Run()
	return g
}

// Run starts the gateway again after Kill, and waits until it listens.
func (g *Gateway) Run() {
	g.t.Helper()
	log, err := os.Create(g.log)
	check.OK(g.t, err)
	defer func() { check.OK(g.t, log.Close()) }()
	ctx, kill := context.WithCancel(context.WithoutCancel(g.t.Context()))
	cmd := exec.CommandContext(ctx, g.command[0], g.command[1:]...)
	PreventOrphan(cmd)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "LOCKD_") || strings.HasPrefix(variable, "OTEL_")
	})
	if err := cmd.Start(); err != nil {
		kill()
		g.t.Fatal(err)
	}
	exited := make(chan struct{})
	g.kill, g.exited = kill, exited
	go func() {
		defer close(exited)
		_ = cmd.Wait() // the log contains the reason
	}()
	WaitUntil(g.t, "the gateway to listen", func() bool {
		select {
		case <-exited:
			g.t.Fatal("the gateway exited during startup")
		default:
		}
		text := g.Log()
		return strings.Contains(text, g.Redis) && strings.Contains(text, g.Kubernetes)
	})
}

// Kill sends SIGKILL to the gateway, if it is running, and waits for it to exit.
func (g *Gateway) Kill() {
	if g.kill != nil {
		g.kill()
		<-g.exited
	}
}

// Restart kills the gateway and starts it again.
func (g *Gateway) Restart() {
	g.t.Helper()
	g.Kill()
	g.Run()
}

// Log returns the output of the gateway since its last start.
func (g *Gateway) Log() string {
	g.t.Helper()
	return check.Read(g.t, g.log)
}
