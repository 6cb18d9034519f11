package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// lookupTimeout limits a DNS lookup. It is long because a lookup continues in the background.
const lookupTimeout = 30 * time.Second

// A resolver maps endpoints to addresses. A lookup outlives the attempt that has started it, and
// its result is kept, so slow DNS delays only the first connection to a name.
type resolver struct {
	spawn  func(func(context.Context)) bool // see Client.spawn
	lookup func(ctx context.Context, host string) ([]string, error)

	mu    sync.Mutex // guards hosts and its elements
	hosts map[string]*hostEntry
}

// A hostEntry has the results of the lookups of one name.
type hostEntry struct {
	addresses []string      // result of the latest successful lookup
	err       error         // error of the latest lookup
	pending   chan struct{} // closed when the running lookup ends; nil if none is running
}

// resolve returns the addresses of endpoint as IP:port. It uses an earlier result if the lookup is
// slow or DNS is unavailable. A nil resolver returns the endpoint itself.
func (r *resolver) resolve(ctx context.Context, endpoint string) ([]string, error) {
	host, port, err := net.SplitHostPort(endpoint)
	if r == nil || err != nil || host == "" || isIP(host) {
		return []string{endpoint}, nil // the dial reports a malformed address
	}
	done, hasEarlier := r.startLookup(host)
	var useEarlier <-chan time.Time
	if hasEarlier {
		useEarlier = time.After(dialHedgeDelay)
	}
	select {
	case <-done:
	case <-useEarlier:
	case <-ctx.Done():
		return nil, fmt.Errorf("lookup %s: %w", host, context.Cause(ctx))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	entry := r.hosts[host]
	if len(entry.addresses) == 0 {
		return nil, firstError(entry.err, ErrClosed)
	}
	addresses := make([]string, len(entry.addresses))
	for i, ip := range entry.addresses {
		addresses[i] = net.JoinHostPort(ip, port)
	}
	return addresses, nil
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// startLookup starts a lookup of host unless one is running. It returns a channel that is closed
// when that lookup has ended, and reports whether an earlier one has found addresses.
func (r *resolver) startLookup(host string) (done chan struct{}, hasEarlier bool) {
	r.mu.Lock()
	if r.hosts == nil {
		r.hosts = make(map[string]*hostEntry)
	}
	entry := r.hosts[host]
	if entry == nil {
		entry = &hostEntry{}
		r.hosts[host] = entry
	}
	isRunning := entry.pending != nil
	if !isRunning {
		entry.pending = make(chan struct{})
	}
	done, hasEarlier = entry.pending, len(entry.addresses) > 0
	r.mu.Unlock()
	if isRunning {
		return done, hasEarlier
	}
	isStarted := r.spawn(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		addresses, err := r.lookup(ctx, host)
		r.finishLookup(entry, addresses, err)
	})
	if !isStarted {
		r.finishLookup(entry, nil, ErrClosed)
	}
	return done, hasEarlier
}

func (r *resolver) finishLookup(entry *hostEntry, addresses []string, err error) {
	dnsErr, isDNS := errors.AsType[*net.DNSError](err)
	r.mu.Lock()
	if err == nil || (isDNS && dnsErr.IsNotFound) {
		entry.addresses = addresses
	}
	done := entry.pending
	entry.err, entry.pending = err, nil
	r.mu.Unlock()
	close(done)
}
