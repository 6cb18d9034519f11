package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// peerDialTimeout limits a connection attempt to another host.
const peerDialTimeout = 3 * time.Second

// Preflight checks whether a node could start on this host with the given settings.
func (f *findings) start(ctx context.Context, l *loaded) error {
	config, tls, err := l.node()
	if err != nil {
		return err
	}
	if l.TLSCert != "" {
		f.ok("tls", "this node", "the TLS files are readable and consistent")
		from, until := tls.clients.Validity()
		f.certificate(from, until, time.Now())
	}
	host := lockd.CheckHost(ctx, config.DataDir)
	host.Disk.Mark = config.MinFree
	f.host(host, l)
	for _, p := range []struct{ name, flag, addr string }{
		{"client", "--listen-client", config.ListenClient},
		{"Raft", "--listen-raft", config.ListenRaft},
		{"HTTP", "--listen-http", config.ListenHTTP},
		{"gossip", "--listen-gossip", config.ListenGossip},
	} {
		if p.addr != lockd.Off {
			f.checkBind(ctx, p.name, p.flag, p.addr)
		}
	}
	f.dialPeers(ctx, config)
	return nil
}

// checkBind checks that the node could listen on addr.
func (f *findings) checkBind(ctx context.Context, name, flag, addr string) {
	var err error
	record := func(c io.Closer, listenErr error) {
		if listenErr == nil {
			listenErr = c.Close()
		}
		err = errors.Join(err, listenErr)
	}
	var listen net.ListenConfig
	l, listenErr := listen.Listen(ctx, "tcp", addr)
	record(l, listenErr)
	if name == "gossip" {
		p, listenErr := listen.ListenPacket(ctx, "udp", addr)
		record(p, listenErr)
	}
	switch {
	case err == nil:
		f.ok("ports", "this node", "%s port %s is free", name, addr)
	case errors.Is(err, errAddressInUse):
		owner := "held by a process that does not accept connections"
		if conn, err := (&net.Dialer{Timeout: peerDialTimeout}).DialContext(ctx, "tcp", here(addr)); err == nil {
			_ = conn.Close()
			owner = "another process is listening"
		}
		f.problem("ports", "this node", "stop the other process (see ss -ltnup), or choose another port with "+flag,
			"%s port %s is in use: %s", name, addr, owner)
	case errors.Is(err, errAddressUnknown):
		f.problem("ports", "this node", "choose an address of this host (see ip address) with "+flag,
			"%s port %s: the address does not belong to this host", name, addr)
	default:
		f.problem("ports", "this node", "choose another address with "+flag, "%s port %s: %v", name, addr, err)
	}
}

// dialPeers checks the TCP connectivity to the initial cluster members and the gossip seeds.
func (f *findings) dialPeers(ctx context.Context, config lockd.Config) {
	type peer struct{ name, port, addr string }
	var peers []peer
	for _, m := range config.InitialCluster {
		if m.Name != config.Name {
			peers = append(peers, peer{m.Name, "Raft", m.Raft})
		}
	}
	for _, text := range config.Join {
		seed, err := membership.ParseSeed(text)
		if err != nil {
			continue // the settings were validated earlier
		}
		addrs, err := seed.Resolve(ctx)
		if err != nil {
			f.problem("ports", text, "check the host name and the DNS configuration", "%v", err)
		}
		for _, addr := range addrs {
			peers = append(peers, peer{text, "gossip (TCP)", addr.String()})
		}
	}
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	for i, d := range peers {
		wg.Go(func() {
			conn, err := (&net.Dialer{Timeout: peerDialTimeout}).DialContext(ctx, "tcp", d.addr)
			if err == nil {
				err = conn.Close()
			}
			errs[i] = err
		})
	}
	wg.Wait()
	for i, d := range peers {
		f.addDialResult(d.name, d.port, d.addr, errs[i])
	}
	if len(config.Join) > 0 {
		f.ok("ports", "gossip", "UDP is not checked until the node is running; run lockd doctor again then")
	}
}

// addDialResult adds the finding for a connection attempt. A refused connection is not a problem,
// because the host is reachable and its node may not have started yet.
func (f *findings) addDialResult(name, port, addr string, err error) {
	_, isDNSError := errors.AsType[*net.DNSError](err)
	switch {
	case err == nil:
		f.ok("ports", name, "%s port %s is reachable", port, addr)
	case errors.Is(err, errRefused):
		f.ok("ports", name, "%s port %s is reachable, but no node is listening yet", port, addr)
	case isDNSError:
		f.problem("ports", name, "check the host name and the DNS configuration", "%s port %s: %v", port, addr, err)
	default:
		f.problem("ports", name, fmt.Sprintf("check that the host is up and that the firewall allows TCP to %s", addr),
			"%s port %s: %v", port, addr, err)
	}
}

// Dialable returns the address at which this host reaches a local listener. It replaces a wildcard
// host with the loopback address.
func here(listenAddr string) string {
	host, port, err := net.SplitHostPort(listenAddr)
	if err != nil {
		return listenAddr
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || err == nil && ip == netip.IPv4Unspecified():
		host = "127.0.0.1"
	case err == nil && ip.IsUnspecified():
		host = "::1"
	}
	return net.JoinHostPort(host, port)
}
