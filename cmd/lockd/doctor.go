package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/lockd"
)

const doctorHelp = `Checks a node and its cluster, and prints advice for each problem. A running
node checks its own disk, CPUs and resource limits, and the ports, clocks,
versions and gossip keys of its peers.

-e or LOCKD_ENDPOINTS selects the cluster; the default is the local node. If no
node is running on this host, doctor runs preflight checks with the settings of
"lockd serve". It changes nothing, but measures fsync latency by writing 100
small records to the data volume.

Exits with 1 if it finds a problem. Warnings alone exit with 0.

Examples:
lockd doctor
lockd doctor --config /etc/lockd.yaml
lockd doctor --data-dir /var/lib/lockd --listen-raft n1:7401 \
--initial-cluster n1=n1:7401,n2=n2:7401,n3=n3:7401
lockd -e n1,n2,n3 doctor -o json`

func (p *program) doctorCommand() *cli.Command {
	flags := []cli.Flag{
		httpFlag(), configFlag(),
	}
	return &cli.Command{
		Name:        "doctor",
		Category:    groupCluster,
		Usage:       "Diagnose problems with a node or cluster",
		UsageText:   "lockd doctor [flags]",
		Description: doctorHelp,
		Flags: append(flags, settingFlags("name", "cluster-name", "data-dir", "initial-cluster",
			"join", "bootstrap-expect", "listen-client", "listen-raft",
			"listen-gossip", "listen-http", "advertise-client", "advertise-raft",
			"advertise-gossip", "tls-cert", "tls-key", "tls-ca", "tls-client-ca",
			"min-free", "max-connections")...),
		Action: p.action(runDoctor),
	}
}

// Severities of a Finding.
const (
	verdictOK      = "ok"
	verdictWarning = "warning"
	verdictProblem = "problem"
)

// A Finding is the result of one check.
type finding struct {
	Check    string `json:"check"`
	Subject  string `json:"of"` // a node, an address or a path
	Severity string `json:"verdict"`
	Detail   string `json:"found"`
	Advice   string `json:"do,omitempty"`
}

// A Report collects findings. The zero value is an empty report.
type findings struct{ list []finding }

func (f *findings) ok(check, subject, format string, args ...any) {
	f.list = append(f.list, finding{check, subject, verdictOK, fmt.Sprintf(format, args...), ""})
}

func (f *findings) warn(check, subject, advice, format string, args ...any) {
	f.list = append(f.list, finding{check, subject, verdictWarning, fmt.Sprintf(format, args...), advice})
}

func (f *findings) problem(check, subject, advice, format string, args ...any) {
	f.list = append(f.list, finding{check, subject, verdictProblem, fmt.Sprintf(format, args...), advice})
}

// Count returns the number of findings with the given severity.
func (f *findings) count(severity string) (n int) {
	for _, item := range f.list {
		if item.Severity == severity {
			n++
		}
	}
	return n
}

func runDoctor(ctx context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	settings, err := c.loadSettings()
	if err != nil {
		return err
	}
	f := &findings{}
	running, err := c.selectDoctorTarget(ctx, settings)
	switch {
	case err != nil:
	case running:
		err = f.node(ctx, c, settings)
	default:
		c.say("no node is running on this host; running preflight checks")
		f.endpoints(c.probes)
		if c.probes != nil && len(c.probes.clusters()) == 0 {
			f.warn("clusters", "endpoints", "if the cluster should be running, check: lockd status",
				"no response from %s", strings.Join(c.endpoints(), ", "))
		}
		err = f.start(ctx, settings)
	}
	if err != nil {
		return err
	}
	return c.printFindings(f)
}

// checkRunningNode runs the diagnostics of the selected node and adds the findings to report.
func (f *findings) node(ctx context.Context, c *cmdContext, settings *loaded) error {
	node := &lockd.Checkup{}
	err := c.post(ctx, "/doctor", struct{}{}, node, func() {
		location := "remotely"
		if onThisMachine(ctx, c.target.address) {
			location = "locally"
		}
		c.say("%s is running %s; checking %s", c.target.status.Node, location, c.target)
	})
	if e, ok := errors.AsType[*responseError](err); ok && e.status == http.StatusNotFound {
		return fmt.Errorf("%s runs a release that does not support lockd doctor", c.target)
	}
	if err != nil {
		return together([]error{c.probes.split(), err})
	}
	if len(c.probes.inCluster(c.target.id())) > 0 || c.target.waiting() {
		f.endpoints(c.probes)
	}
	f.host(node.Host, settings)
	f.budgets(node)
	f.certificate(node.CertificateFrom, node.CertificateUntil, time.Now())
	f.peers(node)
	f.versions(node)
	f.rules(node)
	f.cluster(ctx, c, node.Joined)
	return nil
}

// configFlag returns the --config flag for commands that read a node's settings without running it.
func configFlag() cli.Flag {
	return &cli.StringFlag{
		Name:    "config",
		EnvVars: []string{"LOCKD_CONFIG"},
		Usage:   "Node configuration `FILE` (YAML), as for lockd serve",
	}
}

// loadSettings loads the node settings from --config, the environment and the command's flags.
func (c *cmdContext) loadSettings() (*loaded, error) {
	given := func(name string) bool { return slices.Contains(c.given, name) }
	l, err := loadSettings(c.flags.String("config"), c.flags, given)
	if err != nil {
		return nil, &failure{code: exitUsage, err: err, hint: (&usageError{path: commandPath(c.flags)}).hint()}
	}
	return l, nil
}

// hasNodeSettings reports whether the command line or the environment configures a node.
func (c *cmdContext) hasNodeSettings() bool {
	return c.flags.IsSet("config") || slices.ContainsFunc(everySetting(), func(s setting) bool {
		return c.flagGiven(s.name) || os.Getenv(s.variable()) != ""
	})
}

// selectDoctorTarget selects the node to check. It returns false if doctor should run the preflight
// checks instead.
func (c *cmdContext) selectDoctorTarget(ctx context.Context, l *loaded) (running bool, err error) {
	c.local = here(l.ListenHTTP)
	if c.flags.IsSet("http") {
		return true, c.selectNode(ctx, toDiagnose)
	}
	// Node settings on the command line refer to the local node, regardless of the endpoints.
	hasSettings := c.flagGiven("config") ||
		slices.ContainsFunc(everySetting(), func(s setting) bool { return c.flagGiven(s.name) })
	if c.flagGiven("endpoints") && !hasSettings {
		return true, c.selectNode(ctx, toDiagnose)
	}
	local := parseTarget(c.local)
	running = l.ListenHTTP != lockd.Off && (c.identify(ctx, local) || !noNodeListens(local.err))
	if !c.flags.IsSet("endpoints") {
		c.target = local
		if running {
			return true, local.err
		}
		return false, nil
	}
	c.probes = c.survey(ctx, c.endpoints(), c.timeout())
	listening := slices.ContainsFunc(c.probes, func(p probe) bool { return p.connected })
	switch {
	case !running && (c.hasNodeSettings() || !listening):
		return false, nil
	case running && hasSettings && local.err != nil:
		return true, local.err
	case running && (local.waiting() || hasSettings && len(c.probes.clusters()) == 0):
		c.target = local
		return true, nil
	}
	return true, c.selectNode(ctx, toDiagnose)
}

// checkCluster checks the quorum and the gossip state of the selected node's cluster.
func (f *findings) cluster(ctx context.Context, c *cmdContext, joined bool) {
	var gossip []lockd.GossipMember
	gossipErr := c.doJSON(ctx, http.MethodGet, "/gossip", nil, &gossip)
	s := c.target.status
	f.otherClusters(s, gossip)
	f.grants(s)
	if joined {
		var h lockd.ClusterHealth
		err := c.doJSON(ctx, http.MethodGet, "/cluster/health", nil, &h)
		f.quorum(&h, err)
	} else {
		f.warn("quorum", "cluster", waitingAdvice(s, gossip),
			"the node has not joined a cluster yet: %s", orDash(s.Waits))
	}
	f.security(s)
	if gossipErr != nil {
		f.problem("keys", "cluster", "", "%v", gossipErr)
		return
	}
	f.keys(gossip)
}

// printFindings prints each finding and its advice. It returns an error if any finding is a
// problem.
func (c *cmdContext) printFindings(f *findings) error {
	l := c.list("STATUS", "CHECK", "SUBJECT", "DETAILS")
	severityWidth, checkWidth, subjectWidth := 0, 0, 0
	for _, item := range f.list {
		severityWidth, checkWidth, subjectWidth = max(severityWidth, len(item.Severity)), max(checkWidth,
			len(item.Check)), max(subjectWidth, len(item.Subject))
	}
	width := max(columns(c.out), defaultColumns) - severityWidth - checkWidth - subjectWidth - 3*gap
	for _, item := range f.list {
		if c.json {
			if err := l.add(item); err != nil {
				return err
			}
			continue
		}
		prefix := []string{item.Severity, item.Check, item.Subject}
		lines := wrap(item.Detail, max(width, shortest))
		if item.Advice != "" {
			lines = append(lines, wrap("→ "+item.Advice, max(width, shortest))...)
		}
		for _, line := range lines {
			if err := l.add(nil, append(prefix, line)...); err != nil {
				return err
			}
			prefix = []string{"", "", ""}
		}
	}
	if err := l.end(); err != nil {
		return err
	}
	problems, warnings := f.count(verdictProblem), f.count(verdictWarning)
	if problems > 0 {
		return &failure{
			code: exitFailure,
			err: fmt.Errorf(
				"%s, %s",
				plural(problems, "problem", "problems"),
				plural(warnings, "warning", "warnings"),
			),
		}
	}
	c.say("no problems, %s", plural(warnings, "warning", "warnings"))
	return nil
}
