package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/access"
)

const accessHelp = `A node with --access-file lets each client do only what the rules in that file
allow. Who a client is follows from its --credential-file or its certificate.

Examples:
lockd access credential billing.credential
lockd access check --access-file access.yaml billing hold billing/invoices`

func (p *program) accessCommand() *cli.Command {
	return &cli.Command{
		Name: "access", Category: groupOperate, Usage: "make credentials and try the rules", UsageText: "lockd access COMMAND", Description: accessHelp,
		Subcommands: []*cli.Command{
			{
				Name: "credential", Usage: "make a credential, or show the hash of one", UsageText: "lockd access credential FILE",
				Description: `Writes a new credential to FILE, unless it is there, and prints its hash for the
rules. Give FILE to the client, which names it with --credential-file.

Examples:
lockd access credential billing.credential`,
				Action: p.action(makeCredential),
			},
			{
				Name: "check", Usage: "say whether an identity may do something", UsageText: "lockd access check [flags] IDENTITY VERB [NAME]",
				Description: `VERB is see, watch, hold, break or admin. Without NAME, it is about all locks.
It exits with 0 if a rule allows it, and with 1 if none does.

Examples:
lockd access check --access-file access.yaml billing hold billing/invoices
lockd access check --access-file access.yaml oncall admin`,
				Flags: []cli.Flag{&cli.StringFlag{
					Name: "access-file", EnvVars: []string{"LOCKD_ACCESS_FILE"}, Usage: "`FILE` of the rules, YAML",
				}},
				Action: p.action(checkAccess),
			},
			{
				Name: "usage", Usage: "show what each identity has, and may have", UsageText: "lockd access usage [flags]",
				Description: `It tells of the whole cluster, but for the connections, which are those to one
node. Who may see all locks is shown everybody, others are
shown themselves.

Examples:
lockd access usage
lockd access usage -o json`,
				Action: p.action(accessUsage),
			},
		},
	}
}

func makeCredential(_ context.Context, c *call) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	const ownerOnly = 0o600
	f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, ownerOnly)
	switch {
	case err == nil:
		_, err = f.WriteString("lockd-" + rand.Text() + "\n")
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		c.say("a new credential is in %s", args[0])
	case !errors.Is(err, fs.ErrExist):
		return err
	}
	text, err := textfile.Read(args[0])
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(text)) == "" {
		return fmt.Errorf("%s is empty: remove it, and a new credential is made", args[0])
	}
	fmt.Fprintln(c.out, access.HashOf(text))
	return nil
}

// quotaShown is how much an identity has of something, and may have; no limit: as much as it wants.
type quotaShown struct {
	Used  uint32 `json:"used"`
	Limit uint32 `json:"limit,omitempty"`
}

func (q quotaShown) String() string {
	if q.Limit == 0 {
		return strconv.FormatUint(uint64(q.Used), 10)
	}
	return fmt.Sprintf("%d of %d", q.Used, q.Limit)
}

// identityShown is a line of "lockd access usage".
type identityShown struct {
	Identity string     `json:"identity"`
	Sessions quotaShown `json:"sessions"`
	Holds    quotaShown `json:"holds"`
	Waits    quotaShown `json:"waits"`
	Requests quotaShown `json:"requests_per_second"`

	Connections quotaShown `json:"connections"` // to the node that was asked
}

func accessUsage(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
		s, err := cl.Status(ctx, "")
		if err != nil {
			return err
		}
		if s.Usage == nil {
			return client.ErrUnsupported
		}
		return c.listIdentities(s.Usage.Identities)
	})
}

func (c *call) listIdentities(identities []client.IdentityUsage) error {
	l := c.list("identity", "SESSIONS", "HOLDS", "WAITS", "REQUESTS/S", "CONNECTIONS")
	l.none = "the node has no access rules"
	for _, i := range identities {
		shown := identityShown{
			i.Name,
			quotaShown{i.Has.Sessions, i.May.Sessions},
			quotaShown{i.Has.Holds, i.May.Holds},
			quotaShown{i.Has.Waits, i.May.Waits},
			quotaShown{i.Has.Requests, i.May.Requests},
			quotaShown{i.Has.Connections, i.May.Connections},
		}
		if err := l.add(shown, i.Name, shown.Sessions.String(), shown.Holds.String(), shown.Waits.String(), shown.Requests.String(),
			shown.Connections.String()); err != nil {
			return err
		}
	}
	return l.end()
}

// allowed is the answer of "lockd access check".
type allowed struct {
	Identity string `json:"identity"`
	Verb     string `json:"verb"`
	Name     string `json:"name"`
	Allowed  bool   `json:"allowed"`
	Line     int    `json:"line,omitempty"`
	Rule     string `json:"rule,omitempty"`
}

func checkAccess(_ context.Context, c *call) error {
	wanted := []string{"IDENTITY", "VERB", "NAME"}
	if c.flags.NArg() == len(wanted)-1 {
		wanted = wanted[:len(wanted)-1]
	}
	args, err := c.args(wanted...)
	if err != nil {
		return err
	}
	file := c.flags.String("access-file")
	if file == "" {
		return c.usage("--access-file is missing: it names the file of the rules")
	}
	rules, err := access.Open(file)
	if err != nil {
		return err
	}
	who, verb, name := rules.Rules().Identity(args[0]), access.Verb(strings.ToLower(args[1])), ""
	if len(args) == 3 {
		name = args[2]
	}
	switch {
	case who == nil:
		return c.usage("%s has no identity %q: it has %s", file, args[0], strings.Join(rules.Rules().Identities(), ", "))
	case !verb.Known():
		return c.usage("%q is none of see, watch, hold, break and admin", args[1])
	}
	grant, ok := who.May(verb, name)
	if c.json {
		shown := allowed{Identity: who.Name, Verb: string(verb), Name: name, Allowed: ok}
		if ok {
			shown.Line, shown.Rule = grant.Line, grant.String()
		}
		err = c.printJSON(shown)
	} else if ok {
		fmt.Fprintf(c.out, "yes, by line %d of %s: %s\n", grant.Line, file, grant)
	} else {
		fmt.Fprintln(c.out, "no:", who.Refusal(verb, name))
	}
	if err == nil && !ok {
		err = &failure{code: exitFailure}
	}
	return err
}
