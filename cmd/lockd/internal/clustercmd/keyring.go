package clustercmd

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const keyringHelp = `All nodes share a key that encrypts gossip. A node reads its first key from
--gossip-key-file and stores its keyring in the data directory.

To rotate the key, run install, use and remove, in that order. Each step is
idempotent and requires all nodes to be reachable.

Examples:
(umask 077; lockd keyring generate > gossip.key)
lockd keyring install < gossip.key
lockd keyring use 1f2e3d4c5b6a7988
lockd keyring remove 8897a6b5c4d3e2f1`

// Keyring returns the command "lockd keyring".
func Keyring(p *command.Program) *cli.Command {
	keyCommand := func(name, usage string, kind lockd.KeyCommandKind) *cli.Command {
		return &cli.Command{
			Name:      name,
			Usage:     usage,
			UsageText: "lockd keyring " + name + " KEY-ID [flags]",
			Flags:     []cli.Flag{command.HTTPFlag()},
			Description: "KEY-ID is an ID from lockd keyring list.\n\n" +
				"Examples:\nlockd keyring " + name + " 1f2e3d4c5b6a7988",
			Action: action(p, func(ctx context.Context, c *cmdContext) error {
				args, err := c.Args("KEY-ID")
				if err != nil {
					return err
				}
				if _, err := membership.ParseKeyID(args[0]); err != nil {
					return c.UsageErrorf("%v", err)
				}
				request := lockd.KeyCommand{Kind: kind, Key: args[0]}
				action := name + " key " + args[0]
				return c.printResult(c.admin.Change(ctx, adminclient.PurposeChange, action, "/keyring", request))
			}),
		}
	}
	return &cli.Command{
		Name:        "keyring",
		Category:    command.GroupCluster,
		Usage:       "Manage gossip encryption keys",
		UsageText:   "lockd keyring COMMAND",
		Description: keyringHelp,
		Subcommands: []*cli.Command{
			{
				Name:      "generate",
				Usage:     "Generate a gossip key",
				UsageText: "lockd keyring generate",
				Description: "Prints a new key. Keep it secret.\n\nExamples:\n(umask 077; " +
					"lockd keyring generate > gossip.key)",
				Action: action(p, runKeyringGenerate),
			},
			{
				Name: "list", Usage: "List the keys of each node", UsageText: "lockd keyring list [flags]",
				Description: "Shows key IDs only, never the keys themselves.\n\nExamples:\nlockd keyring list",
				Flags:       []cli.Flag{command.HTTPFlag()}, Action: action(p, runKeyringList),
			},
			{
				Name:      "install",
				Usage:     "Install a new key on all nodes",
				UsageText: "lockd keyring install [flags] < FILE",
				Description: `Reads the key from standard input, to keep it out of the process list.

Examples:
lockd keyring install < gossip.key`,
				Flags:  []cli.Flag{command.HTTPFlag()},
				Action: action(p, runKeyringInstall),
			},
			keyCommand("use", "Make an installed key the primary key, used for encryption", lockd.KeyUse),
			keyCommand("remove", "Remove a key that is no longer primary", lockd.KeyRemove),
		},
	}
}

func runKeyringGenerate(_ context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(c.Stdout, membership.NewKey())
	return err
}

func runKeyringInstall(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	text, err := textfile.ReadAll(c.Stdin, "standard input")
	if err != nil {
		return err
	}
	k, err := membership.ParseKey(string(text))
	if err != nil {
		return c.UsageErrorf("standard input: %v", err)
	}
	request := lockd.KeyCommand{Kind: lockd.KeyInstall, Key: k.String()}
	c.admin.SendsGossipKey = true
	result, err := c.admin.Change(ctx, adminclient.PurposeChange, "install key "+k.ID().String(), "/keyring", request)
	result.Done += "; next: lockd keyring use " + k.ID().String()
	return c.printResult(result, err)
}

// keyringView is one row of "lockd keyring list".
type keyringView struct {
	Node string `json:"node"`
	// PrimaryKey is the ID of the key that the node uses for encryption.
	PrimaryKey string   `json:"primary"`
	Keys       []string `json:"keys"`
}

func runKeyringList(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	if err := c.admin.SelectToRead(ctx); err != nil {
		return err
	}
	var gossip []lockd.GossipMember
	if err := c.admin.DoJSON(ctx, http.MethodGet, "/gossip", nil, &gossip); err != nil {
		return err
	}
	l := c.NewList("node", "PRIMARY KEY", "OTHER KEYS")
	for _, g := range gossip {
		if g.Status != "alive" {
			continue
		}
		otherKeys := slices.DeleteFunc(slices.Clone(g.Keys), func(k string) bool { return k == g.Key })
		if err := l.Add(keyringView{g.Name, g.Key, g.Keys}, g.Name, output.OrDash(g.Key),
			output.OrDash(strings.Join(otherKeys, " "))); err != nil {
			return err
		}
	}
	return l.Flush()
}
