package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/access"
)

const accessHelp = `A node started with --access-file enforces access rules (ACLs) and quotas.
Clients authenticate with --credential-file or with a TLS client certificate.

Examples:
lockd access credential billing.credential
lockd access check --access-file access.yaml billing hold billing/invoices`

// Access returns the command "lockd access".
func Access(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:        "access",
		Category:    command.GroupCluster,
		Usage:       "Manage credentials and test access rules (ACLs)",
		UsageText:   "lockd access COMMAND",
		Description: accessHelp,
		Subcommands: []*cli.Command{
			{
				Name:      "credential",
				Usage:     "Create a credential and print its hash",
				UsageText: "lockd access credential FILE",
				Description: `Creates a credential in FILE and prints its hash. If FILE already exists, the
command only prints the hash. Add the hash to the access rules, and pass FILE to
clients with --credential-file.

Examples:
lockd access credential billing.credential`,
				Action: p.Action(runAccessCredential),
			},
			{
				Name:      "check",
				Usage:     "Check whether an identity has a permission",
				UsageText: "lockd access check [flags] IDENTITY VERB [NAME]",
				Description: `VERB is the permission to check: see, watch, hold, break or admin. NAME is a
lock; without it, the check applies to all locks. Exits with 0 if a rule grants
the permission, and with 1 otherwise. Without --access-file, the command reads
the rules of the node on this host.

Examples:
lockd access check --access-file access.yaml billing hold billing/invoices
lockd access check --access-file access.yaml oncall admin`,
				Flags: []cli.Flag{&cli.StringFlag{
					Name: "access-file", EnvVars: []string{"LOCKD_ACCESS_FILE"}, Usage: "Access rules `FILE` (YAML)",
				}},
				Action: p.Action(runAccessCheck),
			},
			{
				Name:      "usage",
				Usage:     "Show the usage and quotas of each identity",
				UsageText: "lockd access usage [flags]",
				Description: `The connection count covers only the node that responds. All other figures cover
the whole cluster. If you have the "see" permission on all locks, the command
shows every identity. Otherwise, it shows only your own.

Examples:
lockd access usage
lockd access usage -o json`,
				Action: p.Action(runAccessUsage),
			},
		},
	}
}

func runAccessCredential(_ context.Context, c *command.Context) error {
	args, err := c.Args("FILE")
	if err != nil {
		return err
	}
	const ownerOnly = 0o600
	f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, ownerOnly)
	switch {
	case err == nil:
		_, err = f.Write(access.NewCredential())
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		c.Infof("wrote a new credential to %s", args[0])
	case !errors.Is(err, fs.ErrExist):
		return err
	}
	text, err := textfile.Read(args[0])
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(text)) == "" {
		return fmt.Errorf("%s is empty; delete it to generate a new credential", args[0])
	}
	fmt.Fprintln(c.Stdout, access.HashOf(text))
	return nil
}

// quotaView is an identity's usage of one resource. A zero Limit means unlimited.
type quotaView struct {
	Used  uint32 `json:"used"`
	Limit uint32 `json:"limit,omitempty"`
}

func (q quotaView) String() string {
	if q.Limit == 0 {
		return strconv.FormatUint(uint64(q.Used), 10)
	}
	return fmt.Sprintf("%d of %d", q.Used, q.Limit)
}

// identityView is one row of "lockd access usage".
type identityView struct {
	Identity string    `json:"identity"`
	Sessions quotaView `json:"sessions"`
	Holds    quotaView `json:"holds"`
	Waiters  quotaView `json:"waits"`
	Requests quotaView `json:"requests_per_second"`

	Connections quotaView `json:"connections"` // on the responding node only
}

func runAccessUsage(ctx context.Context, c *command.Context) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		s, err := cl.Status(ctx, "")
		if err != nil {
			return err
		}
		if s.Usage == nil {
			return client.ErrUnsupported
		}
		return printIdentities(c, s.Usage.Identities)
	})
}

func printIdentities(c *command.Context, identities []client.IdentityUsage) error {
	l := c.NewList("identity", "SESSIONS", "HOLDS", "WAITS", "REQUESTS/S", "CONNECTIONS")
	l.EmptyMessage = "the node has no access rules"
	for _, i := range identities {
		usage, quota := i.Has, i.May
		view := identityView{
			i.Name,
			quotaView{usage.Sessions, quota.Sessions},
			quotaView{usage.Holds, quota.Holds},
			quotaView{usage.Waits, quota.Waits},
			quotaView{usage.Requests, quota.Requests},
			quotaView{usage.Connections, quota.Connections},
		}
		if err := l.Add(view, i.Name, view.Sessions.String(), view.Holds.String(),
			view.Waiters.String(), view.Requests.String(),
			view.Connections.String()); err != nil {
			return err
		}
	}
	return l.Flush()
}

// accessCheckView is the JSON output of "lockd access check".
type accessCheckView struct {
	Identity string `json:"identity"`
	Verb     string `json:"verb"` // the permission that was checked
	Name     string `json:"name"` // lock name; empty for all locks
	Allowed  bool   `json:"allowed"`
	Line     int    `json:"line,omitempty"` // line number of Rule in the access file
	Rule     string `json:"rule,omitempty"` // the rule that grants the permission
}

func runAccessCheck(_ context.Context, c *command.Context) error {
	argNames := []string{"IDENTITY", "VERB", "NAME"}
	if c.Flags.NArg() == len(argNames)-1 {
		argNames = argNames[:len(argNames)-1]
	}
	args, err := c.Args(argNames...)
	if err != nil {
		return err
	}
	file := c.Flags.String("access-file")
	if file == "" {
		if file, err = localnode.From(c).AccessFile(); err != nil {
			return c.UsageErrorf("missing --access-file: %v", err)
		}
	}
	if file == "" {
		return c.UsageErrorf("missing --access-file")
	}
	rules, err := access.Open(file)
	if err != nil {
		return err
	}
	identity := rules.Rules().Identity(args[0])
	verb := access.Verb(strings.ToLower(args[1]))
	name := ""
	if len(args) == 3 {
		name = args[2]
	}
	switch {
	case identity == nil:
		return c.UsageErrorf("%s has no identity %q (available: %s)",
			file, args[0], strings.Join(rules.Rules().Identities(), ", "))
	case !verb.Valid():
		return c.UsageErrorf("invalid verb %q (use see, watch, hold, break or admin)", args[1])
	}
	grant, ok := identity.Allows(verb, name)
	if c.JSON {
		view := accessCheckView{Identity: identity.Name, Verb: string(verb), Name: name, Allowed: ok}
		if ok {
			view.Line, view.Rule = grant.Line, grant.String()
		}
		err = c.PrintJSON(view)
	} else if ok {
		fmt.Fprintf(c.Stdout, "yes: allowed by line %d of %s: %s\n", grant.Line, file, grant)
	} else {
		fmt.Fprintln(c.Stdout, "no:", identity.DenialMessage(verb, name))
	}
	if err == nil && !ok {
		err = &exit.Error{Code: exit.Failure}
	}
	return err
}
