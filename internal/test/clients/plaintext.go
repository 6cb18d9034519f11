//go:build unix

package clients

import (
	"strings"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// accepted returns the number of connections since the last reset.
func (p *proxy) accepted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

func (fx *fixture) checkContains(text string, parts ...string) {
	fx.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			fx.Fatalf("got %q, want a text that contains %s", text, part)
		}
	}
}

// plaintextCredential checks that a credential leaves loopback without TLS only by choice.
func plaintextCredential(fx *fixture) {
	fx.startBillingCluster()
	remote := fx.startProxy(fx.moveToOwnHost())
	connect := func(endpoint, variable string, insecure bool) *driver {
		d := fx.startDriver("LOCKD_INSECURE=" + variable)
		r := d.connectRequest(longTTL)
		r.Endpoints = []string{endpoint}
		r.Credential, r.Insecure = billingCredential, insecure
		d.call(r)
		return d
	}
	d := connect(remote.endpoints[0], "", false)
	for _, r := range []Request{lock("billing/a"), {Op: "holder", Name: "billing/a"}} {
		resp := d.next(d.send(r), "")
		checkEqual(fx, r.Op+": error", resp.Error, "invalid")
		fx.checkContains(resp.Message, remote.endpoints[0], "LOCKD_CACERT", "LOCKD_INSECURE=true")
	}
	checkEqual(fx, "connections beyond loopback", remote.accepted(), 0)

	connect(remote.endpoints[0], "Yes", false).call(lock("billing/variable"))
	connect(remote.endpoints[0], "", true).call(lock("billing/option"))
	local := fx.startProxy(loopback).endpoints[0]
	connect(strings.Replace(local, loopback, "localhost", 1), "", false).call(lock("billing/name"))
}

// advertisedAddressGetsNoCredential checks a client that reaches the cluster through a local proxy.
// While the proxy is down, the client must neither use the node's own address nor give up.
func advertisedAddressGetsNoCredential(fx *fixture) {
	fx.startBillingCluster()
	remote := fx.startProxy(fx.moveToOwnHost())
	d := fx.startDriver("LOCKD_INSECURE=")
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		for i := range advertisedNodes(m) {
			advertisedNodes(m)[i].Address = remote.endpoints[0]
		}
		return m
	})
	connect := d.connectRequest(longTTL)
	connect.Credential, connect.TimeoutMillis = billingCredential, longTTL.Milliseconds()
	d.call(connect)
	d.call(lock("billing/a"))

	d.proxy.reset(disconnect)
	id := d.send(lock("billing/b"))
	fx.await("a warning about the skipped address", func() bool {
		return strings.Contains(d.stderr(), "LOCKD_INSECURE") || remote.accepted() > 0
	})
	checkEqual(fx, "connections beyond loopback", remote.accepted(), 0)
	d.proxy.setFilter(passAll)
	d.wantSuccess(id)
}

// missingTLSSettings checks that a client that lacks a setting for a secure cluster names the
// variable, either in its error or in the warning that it prints while it retries.
func missingTLSSettings(fx *fixture) {
	node := testcluster.StartMTLS(fx.T)
	fx.cluster = node.Cluster
	var checks []func()
	for _, c := range []struct{ variable, want string }{
		{"LOCKD_TLS=false", "LOCKD_CACERT"},
		{"LOCKD_TLS=true", "LOCKD_CACERT"},
		{"LOCKD_CACERT=" + node.CAFile, "LOCKD_CERT"},
	} {
		d := fx.startDriver(c.variable)
		connect := d.connectRequest(longTTL)
		connect.Endpoints, connect.TimeoutMillis = node.Endpoints(), longTTL.Milliseconds()
		d.call(connect)
		id := d.send(lock("a"))
		checks = append(checks, func() {
			fx.await(c.want+" in a message", func() bool {
				return len(d.lines) > 0 || strings.Contains(d.stderr(), c.want)
			})
			if len(d.lines) > 0 {
				fx.checkContains(d.next(id, "").Message, c.want)
			}
		})
	}
	for _, check := range checks {
		check()
	}
}
