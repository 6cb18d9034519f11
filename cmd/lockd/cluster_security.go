package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

// maxInsecureShown is the maximum number of insecure clients in a finding. /status lists more.
const maxInsecureShown = 5

// security reports a node's transitional TLS mode and the peers with incompatible settings.
func (f *findings) security(s lockd.NodeStatus) {
	const advice = "compare the TLS settings, gossip keys and cluster names; see docs/enable-tls.md"
	// A node that is isolated by TLS must not be advised to recover or create a cluster.
	for i, earlier := range f.list {
		if strings.Contains(earlier.Found, "TLS mismatch with ") {
			f.list[i].Do = advice
		}
	}
	for _, m := range s.Mismatches {
		if !slices.ContainsFunc(f.list, func(earlier finding) bool { return strings.Contains(earlier.Found, m) }) {
			f.warn("security", s.Node, advice, "%s", m)
		}
	}
	if s.TLS == nil {
		return
	}
	found := "it has had no client without TLS or a required certificate since its start"
	if clients := s.TLS.InsecureClients; len(clients) > 0 {
		found = "tls_mode require would reject " + describeInsecure(clients, time.Now())
	}
	f.warn("tls", s.Node, "update the clients, then restart each node in the next mode; see docs/enable-tls.md",
		"it runs with the transitional tls_mode %s; %s", s.TLS.Mode, found)
}

func describeInsecure(clients []lockd.InsecureClient, now time.Time) string {
	var parts []string
	for _, c := range clients[:min(len(clients), maxInsecureShown)] {
		lacks, when := "no TLS", plural(c.Connections, "open connection", "open connections")
		if c.Lacks != "tls" {
			lacks = "no " + c.Lacks
		}
		if c.Connections == 0 {
			when = "last seen " + apitypes.About(max(now.Sub(c.LastSeen), 0)) + " ago"
		}
		parts = append(parts, fmt.Sprintf("%s (%s port, %s, %s)", c.Host, c.Port, lacks, when))
	}
	if more := len(clients) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, ", ")
}
