package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// peerDialTimeout limits a connection attempt to another host.
const peerDialTimeout = 3 * time.Second

// Preflight checks whether a node could start on this host with the given settings.
func (r *Report) Preflight(ctx context.Context, settings *config.Config) error {
	cfg, tls, err := settings.Node()
	if err != nil {
		return err
	}
	if settings.TLSCert != "" {
		r.AddOK("tls", "this node", "the TLS files are readable and consistent")
		notBefore, notAfter := tls.Validity()
		r.CheckCertificate(notBefore, notAfter, time.Now())
	}
	host := lockd.CheckHost(ctx, cfg.DataDir)
	host.Disk.Mark = cfg.MinFree // Mark is the minimum free space
	r.CheckHost(host, settings)
	for _, p := range []struct{ name, flag, addr string }{
		{"client", "--listen-client", cfg.ListenClient},
		{"Raft", "--listen-raft", cfg.ListenRaft},
		{"HTTP", "--listen-http", cfg.ListenHTTP},
		{"gossip", "--listen-gossip", cfg.ListenGossip},
	} {
		if p.addr != lockd.Off {
			r.checkBind(ctx, p.name, p.flag, p.addr)
		}
	}
	r.dialPeers(ctx, cfg)
	return nil
}

// checkBind checks that the node could listen on addr.
func (r *Report) checkBind(ctx context.Context, name, flag, addr string) {
	var err error
	closeAndRecord := func(c io.Closer, listenErr error) {
		if listenErr == nil {
			listenErr = c.Close()
		}
		err = errors.Join(err, listenErr)
	}
	var listen net.ListenConfig
	l, listenErr := listen.Listen(ctx, "tcp", addr)
	closeAndRecord(l, listenErr)
	if name == "gossip" {
		p, listenErr := listen.ListenPacket(ctx, "udp", addr)
		closeAndRecord(p, listenErr)
	}
	switch {
	case err == nil:
		r.AddOK("ports", "this node", "%s port %s is free", name, addr)
	case errors.Is(err, netaddr.ErrInUse):
		owner := "held by a process that does not accept connections"
		if conn, err := (&net.Dialer{Timeout: peerDialTimeout}).DialContext(ctx, "tcp",
			netaddr.Dialable(addr)); err == nil {
			_ = conn.Close()
			owner = "another process is listening"
		}
		r.AddProblem("ports", "this node", "stop the other process (see ss -ltnup), or choose another port with "+flag,
			"%s port %s is in use: %s", name, addr, owner)
	case errors.Is(err, netaddr.ErrNotAvailable):
		r.AddProblem("ports", "this node", "choose an address of this host (see ip address) with "+flag,
			"%s port %s: the address does not belong to this host", name, addr)
	default:
		r.AddProblem("ports", "this node", "choose another address with "+flag, "%s port %s: %v", name, addr, err)
	}
}

// dialPeers checks the TCP connectivity to the initial cluster members and the gossip seeds.
func (r *Report) dialPeers(ctx context.Context, cfg lockd.Config) {
	type peer struct{ name, port, addr string }
	var peers []peer
	for _, m := range cfg.InitialCluster {
		if m.Name != cfg.Name {
			peers = append(peers, peer{m.Name, "Raft", m.Raft})
		}
	}
	for _, text := range cfg.Join {
		seed, err := membership.ParseSeed(text)
		if err != nil {
			continue // the settings were validated earlier
		}
		addrs, err := seed.Resolve(ctx)
		if err != nil {
			r.AddProblem("ports", text, "check the host name and the DNS configuration", "%v", err)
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
		r.addDialResult(d.name, d.port, d.addr, errs[i])
	}
	if len(cfg.Join) > 0 {
		r.AddOK("ports", "gossip", "UDP is not checked until the node is running; run lockd doctor again then")
	}
}

// addDialResult adds the finding for a connection attempt. A refused connection is not a problem,
// because the host is reachable and its node may not have started yet.
func (r *Report) addDialResult(name, port, addr string, err error) {
	_, isDNSError := errors.AsType[*net.DNSError](err)
	switch {
	case err == nil:
		r.AddOK("ports", name, "%s port %s is reachable", port, addr)
	case errors.Is(err, netaddr.ErrRefused):
		r.AddOK("ports", name, "%s port %s is reachable, but no node is listening yet", port, addr)
	case isDNSError:
		r.AddProblem("ports", name, "check the host name and the DNS configuration", "%s port %s: %v", port, addr, err)
	default:
		r.AddProblem("ports", name,
			fmt.Sprintf("check that the host is up and that the firewall allows TCP to %s", addr),
			"%s port %s: %v", port, addr, err)
	}
}
