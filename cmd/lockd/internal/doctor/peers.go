package doctor

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/lockd"
)

// CheckPeers checks the ports and clocks of a node's peers.
func (r *Report) CheckPeers(d *lockd.Diagnostics) {
	for _, listener := range []struct{ port, addr string }{
		{"client", d.Listens.Client},
		{"raft", d.Listens.Raft},
		{"gossip", d.Listens.Gossip},
		{"http", d.Listens.HTTP},
	} {
		if listener.addr != "" {
			r.AddOK("ports", "this node", "%s port %s", listener.port, listener.addr)
		}
	}
	for _, p := range d.Peers {
		raftAdvice := "check that the node is running and that the firewall allows TCP to this port; " +
			"Raft replication requires it"
		if p.RaftErrorCode == lockd.CodeTLSMismatch {
			raftAdvice = mismatchAdvice
		}
		r.checkPeerPort(p.Name, "Raft", p.Raft, p.RaftError, raftAdvice)
		if p.Client != "" {
			r.checkPeerPort(p.Name, "client", p.Client, p.ClientError,
				"allow TCP to this port; nodes forward client requests to it")
		}
		if p.Gossip != "" {
			r.checkPeerPort(p.Name, "gossip (UDP)", p.Gossip, p.UDPError, "allow UDP to this port in both directions")
			r.checkPeerPort(p.Name, "gossip (TCP)", p.Gossip, p.TCPError,
				"allow TCP to this port; if it is open, compare the gossip keys with lockd keyring list")
		}
		if p.RaftError == "" {
			r.checkPeerClock(p.Name, p.Clock)
		}
	}
}

func (r *Report) checkPeerPort(name, port, addr, err, advice string) {
	if err != "" {
		r.AddProblem("ports", name, advice, "%s port %s: %s", port, addr, err)
		return
	}
	r.AddOK("ports", name, "%s port %s is reachable", port, addr)
}

// checkPeerClock checks the offset and drift of a peer's clock. Differences within the measurement
// error are ignored.
func (r *Report) checkPeerClock(name string, check lockd.ClockCheck) {
	if !check.Known {
		return
	}
	direction := "ahead of"
	if check.Ahead < 0 {
		direction = "behind"
	}
	detail := fmt.Sprintf("%s %s this node (± %s); %s",
		formatLatency(check.Ahead.Abs()), direction, formatLatency(check.Uncertainty), formatDrift(check))
	// Ahead is the offset and Faster is the drift. Subtract the measurement error from each.
	offset, drift := check.Ahead.Abs()-check.Uncertainty, math.Abs(check.Faster)-check.Uncertain
	const ntpAdvice = "run an NTP service such as chrony on both hosts"
	switch {
	case drift > driftProblem:
		r.AddProblem("clock", name,
			"take the host with the faulty clock out of service; with more than 1% drift, "+
				"two clients can hold the same lock, and only fencing tokens protect the resource",
			"%s", detail)
	case offset > offsetProblem:
		r.AddProblem("clock", name,
			ntpAdvice+"; certificates and the first token of a restored cluster depend on the wall clock", "%s", detail)
	case drift > driftWarning || offset > offsetWarning:
		r.AddWarning("clock", name, ntpAdvice, "%s", detail)
	default:
		r.AddOK("clock", name, "%s", detail)
	}
}

func formatDrift(check lockd.ClockCheck) string {
	drift, driftUncertainty := check.Faster, check.Uncertain
	if driftUncertainty > driftProblem || driftUncertainty == 0 {
		return "drift could not be measured"
	}
	direction := "faster"
	if drift < 0 {
		direction = "slower"
	}
	return fmt.Sprintf("runs %.2f%% %s (± %.2f)", math.Abs(drift)*100, direction, driftUncertainty*100)
}

const rulesAdvice = "use the same --access-file on all nodes and send SIGHUP; " +
	"otherwise a client's permissions depend on the node"

// CheckAccessRules checks that all nodes have the same access rules. Each node reports a checksum
// of its rules in the Rules field, or "none" if it has no rules.
func (r *Report) CheckAccessRules(d *lockd.Diagnostics) {
	groups := groupNodes(d, "rules "+d.Rules, func(p lockd.PeerCheck) string {
		if p.Rules == "" {
			return ""
		}
		return "rules " + p.Rules
	})
	switch {
	case len(groups) > 1:
		r.AddProblem("access", "cluster", rulesAdvice, "%s", formatGroups(groups))
	case d.Rules != "none":
		r.AddOK("access", "cluster", "the same rules on %s",
			output.Plural(len(groups["rules "+d.Rules]), "node", "nodes"))
	}
}

// groupNodes groups the node names by the value of a property. localValue is the value for the
// local node, and peerValue returns the value for a peer. Peers for which it returns "" are
// omitted.
func groupNodes(d *lockd.Diagnostics, localValue string, peerValue func(lockd.PeerCheck) string) map[string][]string {
	groups := map[string][]string{localValue: {d.Node}}
	for _, p := range d.Peers {
		if value := peerValue(p); value != "" {
			groups[value] = append(groups[value], p.Name)
		}
	}
	return groups
}

// CheckVersions checks that all nodes run the same version.
func (r *Report) CheckVersions(d *lockd.Diagnostics) {
	groups := groupNodes(d, d.Version, func(p lockd.PeerCheck) string { return p.Version })
	if len(groups) == 1 {
		r.AddOK("versions", "cluster", "%s on %s", d.Version, output.Plural(len(groups[d.Version]), "node", "nodes"))
		return
	}
	detail := formatGroups(groups)
	switch spread, ok := minorVersionSpread(slices.Collect(maps.Keys(groups))); {
	case !ok:
		r.AddWarning("versions", "cluster", "finish the upgrade so that all nodes run the same version", "%s", detail)
	case spread > 1:
		r.AddProblem("versions", "cluster", "upgrade all nodes one minor version at a time",
			"%s: %d minor versions apart",
			detail, spread)
	default:
		r.AddWarning("versions", "cluster", "finish the upgrade so that all nodes run the same version", "%s: %s apart",
			detail, output.Plural(spread, "minor version", "minor versions"))
	}
}

// formatGroups formats groups of nodes as "a on n1, n2; b on n3".
func formatGroups(groups map[string][]string) string {
	var parts []string
	for _, v := range slices.Sorted(maps.Keys(groups)) {
		slices.Sort(groups[v])
		parts = append(parts, v+" on "+strings.Join(groups[v], ", "))
	}
	return strings.Join(parts, "; ")
}

// minorsPerMajor is the weight of a major version in minorVersionSpread. It makes any major version
// difference larger than any minor version difference.
const minorsPerMajor = 1000

// minorVersionSpread returns the number of minor versions between the oldest and the newest
// version. It returns false if any of them has no version number.
func minorVersionSpread(versions []string) (spread int, ok bool) {
	var minors []int
	for _, v := range versions {
		parts := strings.SplitN(strings.TrimPrefix(v, "v"), ".", 3)
		if len(parts) < 3 || v[0] != 'v' {
			return 0, false
		}
		major, err1 := strconv.Atoi(parts[0])
		minor, err2 := strconv.Atoi(parts[1])
		if errors.Join(err1, err2) != nil {
			return 0, false
		}
		minors = append(minors, major*minorsPerMajor+minor)
	}
	return slices.Max(minors) - slices.Min(minors), true
}

// CheckBuilds reports an unfinished upgrade. The argument maps each version to the nodes that run
// it.
func (r *Report) CheckBuilds(byVersion map[string][]string) {
	if len(byVersion) > 1 {
		r.AddWarning("versions", "cluster",
			"finish the upgrade so that all nodes run the same version; see lockd doctor",
			"%s", formatGroups(byVersion))
	}
}
