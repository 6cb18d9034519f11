package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// Thresholds for warnings and problems.
const (
	// fsyncWarning applies to the p99 latency. Every grant waits for an fsync on a majority.
	fsyncWarning = 10 * time.Millisecond
	// fsyncProblem is a fifth of the election timeout.
	fsyncProblem = 200 * time.Millisecond
	// offsetWarning applies to the wall clock offset between nodes. Wall clocks do not affect
	// locks, but they seed the tokens of a restored cluster.
	offsetWarning = time.Second
	// offsetProblem is an offset that breaks certificate validation and token seeds.
	offsetProblem = 10 * time.Minute
	// driftWarning applies to the relative difference between clock rates.
	driftWarning = 0.001
	// driftProblem is the maximum drift under which mutual exclusion is guaranteed.
	driftProblem = 0.01
	// reservedFiles is the number of file descriptors needed in addition to client connections.
	reservedFiles = 512
	minFiles      = 1024
)

// CheckHost checks the disk, clock, file limit and CPUs of a node's host.
func (f *findings) host(h lockd.Host, l *loaded) {
	f.checkDisk(h.Disk)
	f.checkClock(h)
	needed := uint64(max(l.MaxConnections, 0)) + reservedFiles
	const raiseAdvice = "raise the open file limit with LimitNOFILE= in the systemd unit, or with ulimit -n"
	switch {
	case h.Files == 0:
	case h.FilesOpen*10 > h.Files*8:
		f.problem("files", "this node", raiseAdvice, "%d of %d file descriptors in use", h.FilesOpen, h.Files)
	case h.Files < minFiles:
		f.problem("files", "this node", raiseAdvice, "the open file limit of %d is too low to run a node", h.Files)
	case h.Files < needed:
		f.warn("files", "this node", raiseAdvice+", or lower --max-connections",
			"the open file limit is %d, but %d connections need %d", h.Files, l.MaxConnections, needed)
	default:
		f.ok("files", "this node", "%d of %d file descriptors in use", h.FilesOpen, h.Files)
	}
	f.checkCPUs(h)
}

// CheckBudgets warns about each budget of a node that is nearly exhausted.
func (f *findings) budgets(c *lockd.Checkup) {
	var parts []string
	for _, b := range c.Budgets {
		if percent := b.Percent(); percent >= nearlyFull {
			advice := fmt.Sprintf(
				"run \"lockd status %s\" to see the top consumers; see docs/limits.md for the settings",
				c.Node,
			)
			f.warn("budgets", "this node", advice, "%s %d%% full; requests over the limit are rejected or delayed",
				b.Name, percent)
		} else {
			parts = append(parts, fmt.Sprintf("%s %d%%", b.Name, percent))
		}
	}
	if len(parts) > 0 {
		f.ok("budgets", "this node", "usage: %s", strings.Join(parts, ", "))
	}
}

func (f *findings) checkCPUs(h lockd.Host) {
	detail := fmt.Sprintf("%s, GOMAXPROCS %d", plural(h.Processors, "CPU", "CPUs"), h.Parallel)
	if h.Quota == 0 {
		f.ok("processors", "this node", "%s", detail)
		return
	}
	detail += fmt.Sprintf(", cgroup quota %.3g", h.Quota)
	if h.Throttled > 0 {
		detail += fmt.Sprintf("; throttled %d times", h.Throttled)
	}
	switch maxProcs := max(int(math.Ceil(h.Quota)), 2) + diskThreads; { // the default of lockd serve
	case h.Quota < 1:
		f.warn("processors", "this node",
			"allow at least one full CPU; the node is throttled every 100ms, and a stalled leader is replaced", "%s",
			detail)
	case h.Parallel > maxProcs:
		f.warn("processors", "this node",
			fmt.Sprintf("set GOMAXPROCS=%d; more threads exhaust the quota and cause throttling", maxProcs), "%s",
			detail)
	default:
		f.ok("processors", "this node", "%s", detail)
	}
}

func (f *findings) checkDisk(d lockd.DiskCheck) {
	if d.Path == "" {
		f.warn("disk", "this node", "set --data-dir, unless losing all state on exit is acceptable",
			"all state is kept in memory")
		return
	}
	const slowAdvice = "use a dedicated local SSD or NVMe disk; every grant waits for an fsync"
	latency := fmt.Sprintf("fsync latency of %d writes in %s: p50 %s, p99 %s, max %s",
		d.Records, d.Path, formatLatency(d.P50), formatLatency(d.P99), formatLatency(d.Max))
	switch {
	case d.Error != "":
		f.problem("disk", "this node", "make the directory writable for the user that runs lockd", "%s", d.Error)
	case d.Kind != "" && d.Kind != "nfs" && d.Kind != "smb":
		f.problem("disk", "this node", "use a directory on persistent storage; Raft votes must survive a reboot",
			"%s is on an in-memory file system: %s", d.Path, d.Kind)
	case d.Kind != "":
		f.warn("disk", "this node", "use a local disk; a network file system can stall or lose writes", "%s; %s",
			d.Kind, latency)
	case d.P99 > fsyncProblem:
		f.problem("disk", "this node", slowAdvice, "%s: too slow for a leader", latency)
	case d.P99 > fsyncWarning:
		f.warn("disk", "this node", slowAdvice, "%s", latency)
	default:
		f.ok("disk", "this node", "%s", latency)
	}
	free, minFree := size(d.Free).about(), size(d.Mark).about()
	const spaceAdvice = "free up disk space; new locks are rejected below --min-free"
	switch {
	case d.Free == 0 && d.Error != "":
	case d.Free < d.Mark:
		f.problem("space", "this node", spaceAdvice, "%s free, below the minimum of %s", free, minFree)
	case d.Free < 2*d.Mark:
		f.warn("space", "this node", spaceAdvice, "%s free, close to the minimum of %s", free, minFree)
	case d.Free > 0:
		f.ok("space", "this node", "%s free", free)
	}
}

func (f *findings) checkClock(h lockd.Host) {
	const ntpAdvice = "run an NTP service such as chrony: systemctl enable --now chrony"
	switch {
	case h.ClockError != "":
		f.problem("clock", "this node",
			"correct the clock; until then this node cannot create, restore or recover a cluster", "%s", h.ClockError)
	case h.Sync.Known && !h.Sync.Synced:
		f.warn("clock", "this node", ntpAdvice, "the kernel reports that the clock is not synchronized")
	case h.Sync.Known:
		f.ok("clock", "this node", "synchronized by NTP, maximum error %s",
			apitypes.About(time.Duration(h.Sync.Error)*time.Millisecond))
	default:
		f.ok("clock", "this node", "%s; synchronization status unknown", apitypes.Moment(h.Time))
	}
}

// CheckCertificate checks the remaining validity of a node's certificate. It does nothing if
// notAfter is zero.
func (f *findings) certificate(notBefore, notAfter, now time.Time) {
	if notAfter.IsZero() {
		return
	}
	const renewAdvice = "renew the certificate; the node reloads the file within ten seconds"
	switch remaining := notAfter.Sub(now); {
	case remaining <= 0:
		f.problem("tls", "this node", renewAdvice, "the certificate expired %s ago; new connections fail",
			apitypes.About(-remaining))
	case certs.Due(notBefore, notAfter, now):
		f.warn("tls", "this node", renewAdvice, "the certificate expires in %s", apitypes.About(remaining))
	default:
		f.ok("tls", "this node", "the certificate is valid for another %s", apitypes.About(remaining))
	}
}

// CheckPeers checks the ports and clocks of a node's peers.
func (f *findings) peers(c *lockd.Checkup) {
	for _, listener := range []struct{ port, addr string }{{"client", c.Listens.Client}, {"raft", c.Listens.Raft}, {"gossip", c.Listens.Gossip}, {"http", c.Listens.HTTP}} {
		if listener.addr != "" {
			f.ok("ports", "this node", "%s port %s", listener.port, listener.addr)
		}
	}
	for _, p := range c.Peers {
		f.checkPeerPort(
			p.Name,
			"Raft",
			p.Raft,
			p.RaftError,
			"check that the node is running and that the firewall allows TCP to this port; Raft replication requires it",
		)
		if p.Client != "" {
			f.checkPeerPort(p.Name, "client", p.Client, p.ClientError,
				"allow TCP to this port; nodes forward client requests to it")
		}
		if p.Gossip != "" {
			f.checkPeerPort(p.Name, "gossip (UDP)", p.Gossip, p.UDPError, "allow UDP to this port in both directions")
			f.checkPeerPort(p.Name, "gossip (TCP)", p.Gossip, p.TCPError,
				"allow TCP to this port; if it is open, compare the gossip keys with lockd keyring list")
		}
		if p.RaftError == "" {
			f.checkPeerClock(p.Name, p.Clock)
		}
	}
}

func (f *findings) checkPeerPort(name, port, addr, err, advice string) {
	if err != "" {
		f.problem("ports", name, advice, "%s port %s: %s", port, addr, err)
		return
	}
	f.ok("ports", name, "%s port %s is reachable", port, addr)
}

// checkPeerClock checks the offset and drift of a peer's clock. Differences within the measurement
// error are ignored.
func (f *findings) checkPeerClock(name string, check lockd.ClockCheck) {
	if !check.Known {
		return
	}
	direction := "ahead of"
	if check.Ahead < 0 {
		direction = "behind"
	}
	detail := fmt.Sprintf("%s %s this node (± %s); %s",
		formatLatency(check.Ahead.Abs()), direction, formatLatency(check.Uncertainty), formatDrift(check))
	offset, drift := check.Ahead.Abs()-check.Uncertainty, math.Abs(check.Faster)-check.Uncertain
	const ntpAdvice = "run an NTP service such as chrony on both hosts"
	switch {
	case drift > driftProblem:
		f.problem(
			"clock",
			name,
			"take the host with the faulty clock out of service; with more than 1% drift, two clients can hold the same lock, and only fencing tokens protect the resource",
			"%s",
			detail,
		)
	case offset > offsetProblem:
		f.problem(
			"clock",
			name,
			ntpAdvice+"; certificates and the first token of a restored cluster depend on the wall clock",
			"%s",
			detail,
		)
	case drift > driftWarning || offset > offsetWarning:
		f.warn("clock", name, ntpAdvice, "%s", detail)
	default:
		f.ok("clock", name, "%s", detail)
	}
}

func formatDrift(check lockd.ClockCheck) string {
	if check.Uncertain > driftProblem || check.Uncertain == 0 {
		return "drift could not be measured"
	}
	direction := "faster"
	if check.Faster < 0 {
		direction = "slower"
	}
	return fmt.Sprintf("runs %.2f%% %s (± %.2f)", math.Abs(check.Faster)*100, direction, check.Uncertain*100)
}

// CheckAccessRules checks that all nodes have the same access rules.
func (f *findings) rules(c *lockd.Checkup) {
	if c.Rules == "" { // older releases do not report their rules
		return
	}
	groups := groupNodes(c, "rules "+c.Rules, func(p lockd.PeerCheck) string {
		if p.Rules == "" {
			return ""
		}
		return "rules " + p.Rules
	})
	switch {
	case len(groups) > 1:
		f.problem(
			"access",
			"cluster",
			"use the same --access-file on all nodes and send SIGHUP; otherwise a client's permissions depend on the node",
			"%s",
			formatGroups(groups),
		)
	case c.Rules != "none":
		f.ok("access", "cluster", "the same rules on %s", plural(len(groups["rules "+c.Rules]), "node", "nodes"))
	}
}

// groupNodes groups the node names by a property. The local node has the value own. Peers for which
// value returns "" are omitted.
func groupNodes(c *lockd.Checkup, own string, value func(lockd.PeerCheck) string) map[string][]string {
	groups := map[string][]string{own: {c.Node}}
	for _, p := range c.Peers {
		if t := value(p); t != "" {
			groups[t] = append(groups[t], p.Name)
		}
	}
	return groups
}

// CheckVersions checks that all nodes run the same release.
func (f *findings) versions(c *lockd.Checkup) {
	groups := groupNodes(c, c.Version, func(p lockd.PeerCheck) string { return p.Version })
	if len(groups) == 1 {
		f.ok("versions", "cluster", "%s on %s", c.Version, plural(len(groups[c.Version]), "node", "nodes"))
		return
	}
	detail := formatGroups(groups)
	switch spread, ok := minorVersionSpread(slices.Collect(maps.Keys(groups))); {
	case !ok:
		f.warn("versions", "cluster", "finish the upgrade so that all nodes run the same version", "%s", detail)
	case spread > 1:
		f.problem("versions", "cluster", "upgrade all nodes one minor version at a time", "%s: %d minor versions apart",
			detail, spread)
	default:
		f.warn("versions", "cluster", "finish the upgrade so that all nodes run the same version", "%s: %s apart",
			detail, plural(spread, "minor version", "minor versions"))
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

// minorsPerMajor makes a major version difference larger than any minor version difference.
const minorsPerMajor = 1000

// minorVersionSpread returns the number of minor versions between the oldest and the newest
// version. It returns false if any of them is not a release version.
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

// Advice about the quorum.
const (
	unhealthyAdvice = "check the logs of the unhealthy nodes and restart them; to replace a lost node, start an empty one with the " +
		"same name and flags; if its replacement has another name, run: lockd cluster remove NODE"
	noQuorumAdvice = "start the stopped voters with their data; a majority must be running and connected; " +
		"if a majority is lost permanently, see: lockd help cluster recover"
	addVotersAdvice = "three voters tolerate one failure, and five tolerate two: start empty nodes with --join " +
		"and the Raft or gossip address of a member"
)

// CheckQuorum reports how many voter failures the cluster tolerates. If err is not nil, it is the
// reason why h is missing.
func (f *findings) quorum(h *lockd.ClusterHealth, err error) {
	if err != nil {
		advice := "check the logs and run lockd doctor on the other nodes; never recover a cluster that has a leader"
		switch {
		case strings.Contains(err.Error(), lockd.Removed):
			advice = "" // the error includes the advice
		case strings.Contains(err.Error(), "no leader is known"):
			advice = noQuorumAdvice
		}
		f.problem("quorum", "cluster", advice, "%v", err)
		return
	}
	detail := quorumOf(h)
	var unhealthy []string
	for _, s := range h.Servers {
		if !s.Fit {
			unhealthy = append(unhealthy, s.Name)
		}
	}
	switch {
	case h.Margin < 0:
		f.problem("quorum", "cluster", noQuorumAdvice, "%s", detail)
	case len(unhealthy) > 0:
		f.problem("quorum", "cluster", unhealthyAdvice, "%s; unhealthy: %s", detail, strings.Join(unhealthy, ", "))
	case h.Margin == 0:
		f.warn("quorum", "cluster", addVotersAdvice, "%s", detail)
	default:
		f.ok("quorum", "cluster", "%s", detail)
	}
}

// CheckKeys checks that all live gossip members use the same encryption key.
func (f *findings) keys(gossip []lockd.GossipMember) {
	primaries, rings := map[string][]string{}, map[string][]string{}
	alive := 0
	for _, g := range gossip {
		if g.Status != "alive" {
			continue
		}
		alive++
		primaries[g.Key] = append(primaries[g.Key], g.Name)
		all := slices.Sorted(slices.Values(g.Keys))
		rings[strings.Join(all, " ")] = append(rings[strings.Join(all, " ")], g.Name)
	}
	const rotateAdvice = "finish the key rotation; lockd keyring list shows the keys of each node"
	switch _, unencrypted := primaries[""]; {
	case alive < 2:
		return // the node has no gossip peers
	case unencrypted && len(primaries) == 1:
		f.warn("keys", "gossip", "create a key with lockd keyring generate, and set --gossip-key-file on every node",
			"gossip is not encrypted; any host that can reach the port can impersonate a node")
	case len(primaries) > 1:
		var parts []string
		for _, k := range slices.Sorted(maps.Keys(primaries)) {
			parts = append(parts, cmp.Or(k, "no key")+": "+strings.Join(primaries[k], ", "))
		}
		f.problem("keys", "gossip", rotateAdvice, "nodes encrypt with different keys: %s", strings.Join(parts, "; "))
	case len(rings) > 1 || strings.Contains(slices.Collect(maps.Keys(rings))[0], " "):
		f.warn("keys", "gossip", rotateAdvice, "all nodes encrypt with the same key, but some still accept other keys")
	default:
		f.ok("keys", "gossip", "all nodes encrypt with %s and accept no other key",
			slices.Collect(maps.Keys(primaries))[0])
	}
}

// formatLatency formats d with more precision than apitypes.About if it is under a second.
func formatLatency(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return d.Round(time.Microsecond).String()
	case d < time.Second:
		return d.Round(10 * time.Microsecond).String()
	}
	return apitypes.About(d)
}

// Approx formats s in the largest unit that does not exceed it, with four significant digits.
func (s size) about() string {
	for _, u := range sizeUnits {
		if s >= u.bytes {
			return fmt.Sprintf("%.4g %s", float64(s)/float64(u.bytes), u.name)
		}
	}
	return s.String()
}
