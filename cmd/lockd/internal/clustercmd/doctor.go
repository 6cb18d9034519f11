package clustercmd

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

const doctorHelp = `Checks a node and its cluster, and prints advice for each problem. A running
node checks its own disk, CPUs and resource limits, and the ports, clocks,
versions and gossip keys of its peers.

Select the cluster with -e or LOCKD_ENDPOINTS; the default is the local node. If
no node is running on this host, doctor checks whether a node could start with
the settings of "lockd serve". To measure fsync latency, doctor writes 100 small
records to the data volume. It makes no other changes.

Exits with 1 if there is a problem, which includes an installed node that has
data but is not running. Warnings do not affect the exit code.

Examples:
lockd doctor
lockd doctor --config /etc/lockd.yaml
lockd doctor --data-dir /var/lib/lockd --listen-raft n1:7401 \
--initial-cluster n1=n1:7401,n2=n2:7401,n3=n3:7401
lockd -e n1,n2,n3 doctor -o json`

// Doctor returns the command "lockd doctor".
func Doctor(p *command.Program) *cli.Command {
	flags := append([]cli.Flag{command.HTTPFlag(), localnode.ConfigFlag()}, config.Flags(
		"name", "cluster-name", "data-dir", "initial-cluster", "join", "bootstrap-expect",
		"listen-client", "listen-raft", "listen-gossip", "listen-http",
		"advertise-client", "advertise-raft", "advertise-gossip",
		"tls-cert", "tls-key", "tls-ca", "tls-client-ca", "access-file", "gossip-key-file",
		"min-free", "max-connections",
	)...)
	return &cli.Command{
		Name:        "doctor",
		Category:    command.GroupCluster,
		Usage:       "Diagnose problems with a node or cluster",
		UsageText:   "lockd doctor [flags]",
		Description: doctorHelp,
		Flags:       flags,
		Action:      action(p, runDoctor),
	}
}

func runDoctor(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	settings, err := localnode.From(c.Context).LoadSettings()
	if err != nil {
		return err
	}
	report := &doctor.Report{}
	unit, unitErr := localnode.From(c.Context).InstalledUnit()
	running, err := c.selectDoctorTarget(ctx, settings)
	switch {
	case err != nil:
	case !running && unitErr != nil:
		err = fmt.Errorf("nothing was checked: %w", unitErr)
	case running:
		err = c.checkRunningNode(ctx, report, settings)
	default:
		c.Infof("no node is running on this host; running preflight checks")
		report.CheckEndpoints(c.admin.Probes.Describe())
		if c.admin.Probes != nil && len(c.admin.Probes.Clusters()) == 0 {
			report.AddWarning("clusters", "endpoints", "if the cluster should be running, check: lockd status",
				"no response from %s", strings.Join(c.Endpoints(), ", "))
		}
		err = report.Preflight(ctx, settings)
	}
	if err != nil {
		return err
	}
	if unit != nil {
		report.CheckUnit(unit, unitErr, settings, running)
	}
	if err := c.printFindings(report); err != nil {
		return err
	}
	warnings := output.Plural(report.Count(doctor.Warning), "warning", "warnings")
	if running {
		c.Infof("no problems, %s", warnings)
	} else {
		c.Infof("a node could start on this host, %s; no running node or cluster was checked", warnings)
	}
	return nil
}

// checkRunningNode runs the diagnostics of the selected node and adds the findings to report.
func (c *cmdContext) checkRunningNode(ctx context.Context, report *doctor.Report, settings *config.Config) error {
	diagnostics := &lockd.Diagnostics{}
	err := c.admin.Post(ctx, "/doctor", struct{}{}, diagnostics, func() {
		location := "remotely"
		if netaddr.IsLocal(ctx, c.admin.Target.Address) {
			location = "locally"
		}
		c.Infof("%s is running %s; checking %s", c.admin.Target.Status.Node, location, c.admin.Target)
	})
	if err != nil {
		return exit.Join([]error{c.admin.Probes.SplitError(), err})
	}
	if len(c.admin.Probes.InCluster(c.admin.Target.ID())) > 0 || c.admin.Target.HasNoCluster() {
		report.CheckEndpoints(c.admin.Probes.Describe())
	}
	report.CheckHost(diagnostics.Host, settings)
	report.CheckBudgets(diagnostics)
	report.CheckJobTable(diagnostics)
	if c.admin.Target.Status.ReloadError == "" { // otherwise the certificate in use may be outdated
		report.CheckCertificate(diagnostics.CertificateFrom, diagnostics.CertificateUntil, time.Now())
	}
	report.CheckPeers(diagnostics)
	report.CheckVersions(diagnostics)
	report.CheckAccessRules(diagnostics)
	c.checkCluster(ctx, report, diagnostics.Joined)
	return nil
}

// selectDoctorTarget selects the node to check. It returns false if doctor should run the preflight
// checks instead.
func (c *cmdContext) selectDoctorTarget(ctx context.Context, settings *config.Config) (running bool, err error) {
	c.admin.LocalHTTP = netaddr.Dialable(settings.ListenHTTP)
	if c.Flags.IsSet("http") {
		return true, c.admin.Select(ctx, adminclient.PurposeDiagnose)
	}
	// If the command line has node settings, doctor checks the local node, regardless of the
	// endpoints.
	hasSettingFlags := c.IsOnCommandLine("config") ||
		slices.ContainsFunc(config.Settings(), func(s config.Setting) bool { return c.IsOnCommandLine(s.Name) })
	if c.IsOnCommandLine("endpoints") && !hasSettingFlags {
		return true, c.admin.Select(ctx, adminclient.PurposeDiagnose)
	}
	localNode := adminclient.ParseTarget(c.admin.LocalHTTP)
	running = settings.ListenHTTP != lockd.Off &&
		(c.admin.Identify(ctx, localNode) || !diagnose.IsUnreachable(localNode.Err))
	if !c.Flags.IsSet("endpoints") {
		c.admin.Target = localNode
		if running {
			return true, localNode.Err
		}
		return false, nil
	}
	c.admin.Probes = c.admin.ProbeAll(ctx, c.Endpoints(), c.Timeout())
	listening := slices.ContainsFunc(c.admin.Probes, func(p adminclient.Probe) bool { return p.Connected })
	switch {
	case !running && (localnode.From(c.Context).HasNodeSettings() || !listening):
		return false, nil
	case running && hasSettingFlags && localNode.Err != nil:
		return true, localNode.Err
	case running && (localNode.HasNoCluster() || (hasSettingFlags && len(c.admin.Probes.Clusters()) == 0)):
		c.admin.Target = localNode
		return true, nil
	}
	return true, c.admin.Select(ctx, adminclient.PurposeDiagnose)
}

// checkCluster checks the quorum and the gossip state of the selected node's cluster.
func (c *cmdContext) checkCluster(ctx context.Context, report *doctor.Report, joined bool) {
	var gossip []lockd.GossipMember
	gossipErr := c.admin.DoJSON(ctx, http.MethodGet, "/gossip", nil, &gossip)
	s := c.admin.Target.Status
	report.CheckOtherClusters(s, gossip)
	report.CheckEmbargo(s)
	report.CheckTokens(s)
	var h lockd.ClusterHealth
	if joined {
		err := c.admin.DoJSON(ctx, http.MethodGet, "/cluster/health", nil, &h)
		report.CheckQuorum(&h, err)
	} else {
		report.AddWarning("quorum", "cluster", doctor.JoinAdvice(s, gossip),
			"the node has not joined a cluster yet: %s", output.OrDash(s.Waits)) // the reason
	}
	report.CheckMembers(s, &h)
	report.CheckBootstrapSettings(&h)
	report.CheckSecurity(s)
	if gossipErr != nil {
		report.AddProblem("keys", "cluster", "", "%v", gossipErr)
		return
	}
	report.CheckKeys(gossip)
}

// printFindings prints each finding and its advice. It returns an error if any finding is a
// problem.
func (c *cmdContext) printFindings(report *doctor.Report) error {
	l := c.NewList("STATUS", "CHECK", "SUBJECT", "DETAILS")
	severityWidth, checkWidth, subjectWidth := 0, 0, 0
	for _, item := range report.Findings {
		severityWidth = max(severityWidth, len(item.Severity))
		checkWidth = max(checkWidth, len(item.Check))
		subjectWidth = max(subjectWidth, len(item.Subject))
	}
	width := max(output.Width(c.Stdout), output.DefaultWidth)
	width -= severityWidth + checkWidth + subjectWidth + 3*output.ColumnGap
	for _, item := range report.Findings {
		if c.JSON {
			if err := l.Add(item); err != nil {
				return err
			}
			continue
		}
		prefix := []string{item.Severity, item.Check, item.Subject}
		lines := output.Wrap(item.Detail, max(width, output.MinColumnWidth))
		if item.Advice != "" {
			lines = append(lines, output.Wrap("→ "+item.Advice, max(width, output.MinColumnWidth))...)
		}
		for _, line := range lines {
			if err := l.Add(nil, append(prefix, line)...); err != nil {
				return err
			}
			prefix = []string{"", "", ""}
		}
	}
	if err := l.Flush(); err != nil {
		return err
	}
	problems, warnings := report.Count(doctor.Problem), report.Count(doctor.Warning)
	if problems > 0 {
		return &exit.Error{
			Code: exit.Failure,
			Err: fmt.Errorf("%s, %s", output.Plural(problems, "problem", "problems"),
				output.Plural(warnings, "warning", "warnings")),
		}
	}
	return nil
}
