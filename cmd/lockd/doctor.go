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

const doctorHelp = `Finds problems of a node and its cluster, and prints advice. A running node
checks its own disk, processors and limits, and the ports, clocks, versions and
keys of the other nodes. -e or LOCKD_ENDPOINTS selects the cluster; without them
the command uses the node of this machine. If no node runs here, it checks what
a first start with the settings of "lockd serve" needs. It changes nothing, but
writes a hundred small records to the disk of the data directory.

Exit code 1: there is a problem. Warnings alone end with 0.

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
		Name: "doctor", Category: groupOperate, Usage: "find what is wrong, before the first start and later", UsageText: "lockd doctor [flags]",
		Description: doctorHelp,
		Flags: append(flags, settingFlags("name", "cluster-name", "data-dir", "initial-cluster", "join", "bootstrap-expect", "listen-client", "listen-raft",
			"listen-gossip", "listen-http", "advertise-client", "advertise-raft", "advertise-gossip", "tls-cert", "tls-key", "tls-ca", "tls-client-ca",
			"min-free", "max-connections")...),
		Action: p.action(examine),
	}
}

// Verdicts of a finding.
const (
	verdictOK      = "ok"
	verdictWarning = "warning"
	verdictProblem = "problem"
)

// finding is one thing that was looked at.
type finding struct {
	Check   string `json:"check"`
	Of      string `json:"of"` // a node, an address or a path
	Verdict string `json:"verdict"`
	Found   string `json:"found"`
	Do      string `json:"do,omitempty"`
}

// findings are made one by one. The check and whose it is stand for all that follow.
type findings struct{ list []finding }

func (f *findings) ok(check, of, format string, args ...any) {
	f.list = append(f.list, finding{check, of, verdictOK, fmt.Sprintf(format, args...), ""})
}

func (f *findings) warn(check, of, do, format string, args ...any) {
	f.list = append(f.list, finding{check, of, verdictWarning, fmt.Sprintf(format, args...), do})
}

func (f *findings) problem(check, of, do, format string, args ...any) {
	f.list = append(f.list, finding{check, of, verdictProblem, fmt.Sprintf(format, args...), do})
}

// count returns how many have a verdict.
func (f *findings) count(verdict string) (n int) {
	for _, one := range f.list {
		if one.Verdict == verdict {
			n++
		}
	}
	return n
}

func examine(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	settings, err := c.settings()
	if err != nil {
		return err
	}
	f := &findings{}
	running, err := c.selectToExamine(ctx, settings)
	switch {
	case err != nil:
	case running:
		err = f.node(ctx, c, settings)
	default:
		c.say("no node runs here: this is what a first start would find")
		f.endpoints(c.probes)
		if c.probes != nil && len(c.probes.clusters()) == 0 {
			f.warn("clusters", "endpoints", "if the cluster should be running, see: lockd status",
				"no response from %s", strings.Join(c.endpoints(), ", "))
		}
		err = f.start(ctx, settings)
	}
	if err != nil {
		return err
	}
	return c.printFindings(f)
}

// node runs the checks of the selected node.
func (f *findings) node(ctx context.Context, c *call, settings *loaded) error {
	node := &lockd.Checkup{}
	err := c.post(ctx, "/doctor", struct{}{}, node, func() {
		where := "remotely"
		if onThisMachine(ctx, c.target.address) {
			where = "here"
		}
		c.say("%s runs %s; checking %s", c.target.status.Node, where, c.target)
	})
	if e, ok := errors.AsType[*responseError](err); ok && e.status == http.StatusNotFound {
		return fmt.Errorf("%s runs a release without lockd doctor", c.target)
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

// configFlag names the file of settings for commands that only look at them.
func configFlag() cli.Flag {
	return &cli.StringFlag{Name: "config", EnvVars: []string{"LOCKD_CONFIG"}, Usage: "YAML `FILE` of settings, as for lockd serve"}
}

// settings returns those that a node of this machine would have, as far as the command has flags for them.
func (c *call) settings() (*loaded, error) {
	given := func(name string) bool { return slices.Contains(c.given, name) }
	l, err := loadSettings(c.flags.String("config"), c.flags, given)
	if err != nil {
		return nil, &failure{code: exitUsage, err: err, hint: (&usageError{path: pathOf(c.flags)}).hint()}
	}
	return l, nil
}

// hasNodeSettings reports whether the command line or the environment configures a node.
func (c *call) hasNodeSettings() bool {
	return c.flags.IsSet("config") || slices.ContainsFunc(everySetting(), func(s setting) bool {
		return c.flagGiven(s.name) || os.Getenv(s.variable()) != ""
	})
}

// selectToExamine selects the node that doctor checks. It returns false if doctor is to check a
// first start on this machine instead.
func (c *call) selectToExamine(ctx context.Context, l *loaded) (running bool, err error) {
	c.local = here(l.ListenHTTP)
	if c.flags.IsSet("http") {
		return true, c.selectNode(ctx, toDiagnose)
	}
	// Settings on the command line describe this machine's node, whatever the endpoints are.
	described := c.flagGiven("config") ||
		slices.ContainsFunc(everySetting(), func(s setting) bool { return c.flagGiven(s.name) })
	if c.flagGiven("endpoints") && !described {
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
	case running && described && local.err != nil:
		return true, local.err
	case running && (local.waiting() || described && len(c.probes.clusters()) == 0):
		c.target = local
		return true, nil
	}
	return true, c.selectNode(ctx, toDiagnose)
}

// cluster checks the quorum and the gossip of the selected node's cluster.
func (f *findings) cluster(ctx context.Context, c *call, joined bool) {
	var gossip []lockd.GossipMember
	errGossip := c.http(ctx, http.MethodGet, "/gossip", nil, &gossip)
	s := c.target.status
	f.otherClusters(s, gossip)
	f.grants(s)
	if joined {
		var h lockd.ClusterHealth
		err := c.http(ctx, http.MethodGet, "/cluster/health", nil, &h)
		f.quorum(&h, err)
	} else {
		f.warn("quorum", "cluster", waitingAdvice(s, gossip),
			"the node has not found its cluster yet: %s", orDash(s.Waits))
	}
	f.security(s)
	if errGossip != nil {
		f.problem("keys", "cluster", "", "%v", errGossip)
		return
	}
	f.keys(gossip)
}

// printFindings writes them, and what to do below each.
func (c *call) printFindings(f *findings) error {
	l := c.list("VERDICT", "CHECK", "OF", "FOUND")
	verdict, check, of := 0, 0, 0
	for _, one := range f.list {
		verdict, check, of = max(verdict, len(one.Verdict)), max(check, len(one.Check)), max(of, len(one.Of))
	}
	width := max(columns(c.out), defaultColumns) - verdict - check - of - 3*gap
	for _, one := range f.list {
		if c.json {
			if err := l.add(one); err != nil {
				return err
			}
			continue
		}
		lead := []string{one.Verdict, one.Check, one.Of}
		lines := wrap(one.Found, max(width, shortest))
		if one.Do != "" {
			lines = append(lines, wrap("→ "+one.Do, max(width, shortest))...)
		}
		for _, line := range lines {
			if err := l.add(nil, append(lead, line)...); err != nil {
				return err
			}
			lead = []string{"", "", ""}
		}
	}
	if err := l.end(); err != nil {
		return err
	}
	problems, warnings := f.count(verdictProblem), f.count(verdictWarning)
	if problems > 0 {
		return &failure{code: exitFailure, err: fmt.Errorf("%s, %s", plural(problems, "problem", "problems"), plural(warnings, "warning", "warnings"))}
	}
	c.say("no problem, %s", plural(warnings, "warning", "warnings"))
	return nil
}
