package tcp

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// mismatchTTL is how long a mismatch is reported after its last occurrence. With the default
	// limits, a peer is dialed several times in that period, so a persistent mismatch is reported
	// continuously.
	mismatchTTL = 5 * time.Second
	// maxMismatches is the maximum number of entries in a MismatchLog for each direction.
	maxMismatches = 16
)

// MismatchLog retains the latest TLSError of each peer for a few seconds. The zero value is ready
// to use, and all methods are safe for concurrent use.
type MismatchLog struct {
	mu sync.Mutex // guards the fields below
	// The directions are stored separately, so that errors from unauthenticated dialers cannot
	// evict the errors of this node's own dials.
	outbound, inbound map[string]mismatch
	ignored           []string // addresses passed to IgnoreClosed, once for each pending call
}

type mismatch struct {
	err      *TLSError
	lastSeen time.Time
}

func isExpired(_ string, m mismatch) bool { return time.Since(m.lastSeen) > mismatchTTL }

// IgnoreClosed stops recording errors for which [TLSError.Closed] is true at the given address,
// until resume is called. Use it to probe an address that may not be a Raft port.
func (l *MismatchLog) IgnoreClosed(address string) (resume func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ignored = append(l.ignored, address)
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.ignored, address)
		l.ignored = slices.Delete(l.ignored, i, i+1)
	})
}

// add records e, unless it is ignored, and returns it.
func (l *MismatchLog) add(e *TLSError) *TLSError {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.Closed() && slices.Contains(l.ignored, e.Address) {
		return e
	}
	if l.outbound == nil {
		l.outbound, l.inbound = map[string]mismatch{}, map[string]mismatch{}
	}
	entries := l.outbound
	if e.Inbound {
		entries = l.inbound
	}
	maps.DeleteFunc(entries, isExpired)
	if _, ok := entries[e.Address]; ok || len(entries) < maxMismatches {
		entries[e.Address] = mismatch{e, time.Now()}
	}
	return e
}

// clearClosed removes the entry of a dialed address if it only reports a closed connection. A peer
// that restarts or joins a cluster also closes connections during their handshake.
func (l *MismatchLog) clearClosed(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m, ok := l.outbound[address]; ok && m.err.Closed() {
		delete(l.outbound, address)
	}
}

// Recent returns the mismatches of the last few seconds, sorted by address. It returns inbound
// mismatches only if there are no outbound ones. Both directions usually fail for the same reason,
// and the dialer's error is more specific.
func (l *MismatchLog) Recent() []*TLSError {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.outbound, isExpired)
	maps.DeleteFunc(l.inbound, isExpired)
	var list []*TLSError
	for _, m := range l.outbound {
		list = append(list, m.err)
	}
	if len(list) == 0 {
		for _, m := range l.inbound {
			list = append(list, m.err)
		}
	}
	slices.SortFunc(list, func(a, b *TLSError) int { return cmp.Compare(a.Address, b.Address) })
	return list
}

// Mismatches returns the log in which the transport records TLS mismatches.
func (t *Transport) Mismatches() *MismatchLog { return t.opts.Mismatches }
