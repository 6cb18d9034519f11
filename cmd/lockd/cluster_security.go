package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

// maxInsecureClients is the maximum number of insecure clients in a finding. /status lists more.
const maxInsecureClients = 5

// CheckSecurity reports a transitional TLS mode and peers with incompatible security settings.
func (f *findings) security(s lockd.NodeStatus) {
	const advice = "compare the TLS settings, gossip keys and cluster names; see docs/enable-tls.md"
	// A node that is isolated by TLS must not be advised to recover or create a cluster.
	for i, earlier := range f.list {
		if strings.Contains(earlier.Detail, "TLS mismatch with ") {
			f.list[i].Advice = advice
		}
	}
	for _, m := range s.Mismatches {
		if !slices.ContainsFunc(f.list, func(earlier finding) bool { return strings.Contains(earlier.Detail, m) }) {
			f.warn("security", s.Node, advice, "%s", m)
		}
	}
	if s.TLS == nil {
		return
	}
	detail := "no client has connected without TLS or a required certificate since startup"
	if clients := s.TLS.InsecureClients; len(clients) > 0 {
		detail = "tls_mode require would reject " + describeInsecure(clients, time.Now())
	}
	f.warn("tls", s.Node, "update the clients, then restart each node in the next mode; see docs/enable-tls.md",
		"running with the transitional tls_mode %s; %s", s.TLS.Mode, detail)
}

func describeInsecure(clients []lockd.InsecureClient, now time.Time) string {
	var parts []string
	for _, c := range clients[:min(len(clients), maxInsecureClients)] {
		missing, activity := "no TLS", plural(c.Connections, "open connection", "open connections")
		if c.Lacks != "tls" {
			missing = "no " + c.Lacks
		}
		if c.Connections == 0 {
			activity = "last seen " + apitypes.About(max(now.Sub(c.LastSeen), 0)) + " ago"
		}
		parts = append(parts, fmt.Sprintf("%s (%s port, %s, %s)", c.Host, c.Port, missing, activity))
	}
	if more := len(clients) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, ", ")
}
