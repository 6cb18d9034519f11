package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

func recoverCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "recover", Usage: "recover a cluster that has lost its majority", UsageText: "lockd cluster recover [flags]",
		Description: `For a cluster that has permanently lost more than half of its voters. Stop all
nodes, and run this command on the survivor with the longest log; it shows the
last entry before it asks for confirmation. The node becomes the first node of a
new cluster, with every entry in its log. Entries that only other nodes had are
lost.

All sessions end, leases and values are kept, and every new token is higher than
all old ones. The old files are kept. Start the node with its usual
configuration, and then the others with empty data directories. No node may run
with old data again.

` + waitHelp + `

Examples:
lockd cluster recover --data-dir /var/lib/lockd
lockd cluster recover --config /etc/lockd/lockd.yaml --yes`,
		Flags: append(settingFlags("data-dir", "token-floor", "no-wait"), configFlag(), waitFlag(),
			&cli.BoolFlag{Name: "yes", Usage: "do it without asking"}),
		Action: p.action(func(ctx context.Context, c *call) error {
			if _, err := c.args(); err != nil {
				return err
			}
			return c.recoverCluster(ctx)
		}),
	}
}

// errNotRecovered ends a recovery that nobody has confirmed.
var errNotRecovered = errors.New("nothing was changed")

func (c *call) recoverCluster(ctx context.Context) error {
	if err := checkDataDirSupport(); err != nil {
		return err
	}
	settings, err := c.settings()
	if err != nil {
		return err
	}
	options := lockd.RecoverOptions{
		DataDir: settings.DataDir, TokenFloor: settings.TokenFloor,
		Confirm: func(r lockd.Recovery) error { return c.confirmRecovery(ctx, r) },
	}
	if options.WaitFor, options.NoWait, err = c.waitFor(settings.NoWait); err != nil {
		return err
	}
	if c.verbose {
		options.Logger = slog.New(slog.NewTextHandler(c.err, nil))
	}
	done, err := lockd.Recover(ctx, options)
	if err != nil {
		return err
	}
	c.warn(done.Warnings...)
	if c.json {
		return c.printJSON(recovered{
			done.Name, done.ClusterName, options.DataDir, done.Before, append([]string{}, done.Voters...), done.Index, done.Term,
			done.Locks, done.Token, done.Seed, done.Wait, apitypes.Milliseconds(done.WaitFor),
		})
	}
	c.say("recovered %s as node %s of a new cluster %q: index %d, tokens above %d",
		options.DataDir, done.Name, done.ClusterName, done.Index, done.Seed)
	c.sayWait(done.WaitFor, done.GrantsIn)
	c.sayNextSteps(done.Name, done.Before)
	return nil
}

// recovered is what is told of a recovery.
type recovered struct {
	Name    string   `json:"name"`
	Cluster string   `json:"cluster_name"`
	DataDir string   `json:"data_dir"`
	Before  string   `json:"old_data_dir"`
	Voters  []string `json:"old_voters"`
	Index   uint64   `json:"index"`
	Term    uint64   `json:"term"`
	Locks   int      `json:"locks"`
	Token   uint64   `json:"newest_token"`
	Seed    uint64   `json:"tokens_above"`
	Wait    bool     `json:"waits"`
	WaitFor int64    `json:"wait_ms"`
}

// confirmRecovery describes the old cluster and requests confirmation, unless --yes is set.
func (c *call) confirmRecovery(ctx context.Context, r lockd.Recovery) error {
	vote := "votes"
	switch {
	case r.Removed:
		vote = "was removed, or its removal had begun; recover one of the voters instead if you can"
	case !r.Votes:
		vote = "is a learner"
	}
	if c.quiet && c.flags.Bool("yes") {
		return nil
	}
	fmt.Fprintf(c.err, `lockd: %s of cluster %s %s
  cluster  %s
  voters   %s: %d of %d are needed
  log      ends at entry %d of term %d; the checkpoint ends at entry %d
  term     %d%s
If %d of the voters can still run, start them instead, and nothing is lost.
Recovery keeps this node's whole log, committed or not. Later grants, releases
and renewals are lost. No node may run with its old data again.
`,
		r.Name, r.ClusterName, vote, r.Cluster, strings.Join(r.Voters, ", "), r.Needed, len(r.Voters),
		r.Index, r.Term, r.Checkpoint, r.Heard, newer(r), r.Needed)
	for _, at := range r.Voters {
		if conn, err := (&net.Dialer{Timeout: tryingTime}).DialContext(ctx, "tcp", at); err == nil {
			_ = conn.Close() // it was only tried
			fmt.Fprintf(c.err, "WARNING: %s answers. If the old cluster runs without this node, because it was\nremoved, there will be two clusters, and both grant the same locks.\n", at)
		}
	}
	if c.flags.Bool("yes") {
		return nil
	}
	if !isTerminal(c.in) {
		return fmt.Errorf("%w: it is to be confirmed, on a terminal or by --yes", errNotRecovered)
	}
	fmt.Fprintf(c.err, "Type the name of the cluster to recover it: ")
	line, err := bufio.NewReader(c.in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if strings.TrimSpace(line) != r.ClusterName {
		return errNotRecovered
	}
	return nil
}

// newer says when another node has certainly come further.
func newer(r lockd.Recovery) string {
	if r.Heard > r.Term {
		return ": elections took place later, and another survivor may have more"
	}
	return ""
}
