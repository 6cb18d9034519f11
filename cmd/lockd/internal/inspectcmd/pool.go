package inspectcmd

import (
	"context"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

const poolHelp = `A pool is a set of items, such as accounts, devices or partitions. A client
acquires any free item, or becomes a member and runs an even share of the items
as shards. The item ITEM is the ordinary lock POOL/ITEM, so commands such as
"lockd why" and "lockd history" apply to it.

Examples:
lockd pool set accounts alice bob carol
lockd pool set orders --count 64
lockd pool show orders`

const poolSetHelp = `Creates a pool, or replaces its items and its settle time. Repeating the command
has no effect.

A change never takes an item from running work. The owner of a removed shard is
asked to stop, and any other holder keeps its item until it releases it. After a
change of --count, all shards stop before any starts again, because programs map
keys to shards by the count.

Examples:
lockd pool set accounts alice bob carol
lockd pool set orders --count 64 --settle 30s`

const poolListHelp = `Lists the pools that you may see. WAITING counts the queued requests for any
item. See "lockd pool show" for MOVING, OVERDUE and DELAYED.

Examples:
lockd pool ls
lockd pool ls jobs/ -o json`

const poolShowHelp = `Prints the members with their numbers of shards and their values, and then the
items. An item is free, held, moving (its owner must stop and release it),
overdue (moving for 30 seconds or more) or delayed (waiting for a restart or for
the end of a lock-delay). SHARDS does not count moving shards.

For a pool with more than 100 items, the table has only the overdue, delayed and
moving ones, up to 100. With -o json, the output has all items.

Examples:
lockd pool show orders
lockd pool show orders -o json`

const poolDeleteHelp = `Queued requests for the pool fail, and its members stop their shards. Other
holders keep their items until they release them.

Examples:
lockd pool delete accounts`

func poolCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "pool", Category: command.GroupInspect, Usage: "List, inspect and define pools of items or shards",
		UsageText: "lockd pool COMMAND", Description: poolHelp,
		Subcommands: []*cli.Command{
			{
				Name: "set", Usage: "Create or change a pool", Description: poolSetHelp,
				UsageText: "lockd pool set NAME ITEM... [flags]\nlockd pool set NAME --count N [flags]",
				Flags: []cli.Flag{
					&cli.IntFlag{Name: "count", Usage: "Create `N` items, named 0 to N-1; at most 100,000"},
					&cli.DurationFlag{
						Name: "settle", Value: locktypes.DefaultSettle,
						Usage: "Wait for `DURATION` before running shards move to a new member",
					},
				},
				Action: action(p, runPoolSet),
			},
			{
				Name: "ls", Usage: "List pools", UsageText: "lockd pool ls [PREFIX] [flags]", Description: poolListHelp,
				Flags: []cli.Flag{prefixFlag(), staleFlag()}, Action: action(p, runPoolList),
			},
			{
				Name: "show", Usage: "Show the members and items of a pool", UsageText: "lockd pool show NAME [flags]",
				Description: poolShowHelp, Flags: []cli.Flag{staleFlag()}, Action: action(p, runPoolShow),
			},
			{
				Name: "delete", Usage: "Delete a pool", UsageText: "lockd pool delete NAME",
				Description: poolDeleteHelp, Action: action(p, runPoolDelete),
			},
		},
	}
}

func runPoolSet(ctx context.Context, c *cmdContext) error {
	args, err := c.ArgList("NAME")
	if err != nil {
		return err
	}
	if err := c.CheckLockNames(args[0]); err != nil {
		return err
	}
	name := args[0]
	config := client.PoolConfig{Count: c.Flags.Int("count"), Items: args[1:], Settle: c.Flags.Duration("settle")}
	switch {
	case c.Flags.IsSet("count") == (len(config.Items) > 0):
		return c.UsageErrorf("a pool needs either a list of items or --count N")
	case config.Settle == 0: // The client would select the default.
		return c.UsageErrorf("invalid --settle 0: must be at least %v", locktypes.MinSettle)
	case len(config.Items) == 1:
		if n, _ := strconv.Atoi(config.Items[0]); n > 1 {
			c.Warnf("%q is the name of one item; for %d items, use --count %[2]d", config.Items[0], n)
		} else if strings.ContainsAny(config.Items[0], ", ") {
			c.Warnf("%q is the name of one item; for several items, pass each as an argument", config.Items[0])
		}
	}
	for i, item := range config.Items { // as from $(cat FILE), if the file was saved on Windows
		config.Items[i] = strings.TrimSuffix(strings.TrimPrefix(item, "\ufeff"), "\r")
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		if err := cl.SetPool(ctx, name, config); err != nil {
			return err
		}
		c.Infof("pool %q has %s", name, output.Plural(config.Count+len(config.Items), "item", "items"))
		items := locktypes.PoolConfig{Count: uint32(config.Count), Items: config.Items}
		c.warnOfFormerItems(ctx, cl, name, items.Size(), items.Item)
		return nil
	})
}

// warnOfFormerItems reports the held locks that are named like items of a pool, but are not in it.
// An operator could otherwise retire a removed item that is still in use. The pool has size items,
// whose names item returns.
func (c *cmdContext) warnOfFormerItems(
	ctx context.Context, cl *client.Client, pool string, size int, item func(int) string,
) {
	const maxListed = 5
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	isItem := make(map[string]bool, size)
	for i := range size {
		isItem[item(i)] = true
	}
	prefix := locktypes.ItemLock(pool, "")
	var held []string
	for l, err := range cl.List(ctx, prefix) { // the warning is advisory, so errors are ignored
		if err == nil && l.Held > 0 && !l.IsPool && !isItem[strings.TrimPrefix(l.Name, prefix)] {
			held = append(held, l.Name)
		}
	}
	if len(held) > 0 {
		c.Warnf("%s still held, but not in the pool, such as %q",
			output.Plural(len(held), "lock is", "locks are"), held[:min(len(held), maxListed)])
	}
}

func runPoolList(ctx context.Context, c *cmdContext) error {
	prefix, err := c.listPrefix()
	if err != nil {
		return err
	}
	return c.queryWithStaleHint(ctx, func(ctx context.Context, cl *client.Client) error {
		pools, err := cl.Pools(ctx, prefix, c.readOptions()...)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(apitypes.NewPoolList(pools))
		}
		l := c.NewList("name", "ITEMS", "FREE", "MEMBERS", "WAITING", "MOVING", "OVERDUE", "DELAYED")
		l.EmptyMessage = "no pools; create one with: lockd pool set NAME --count N"
		if prefix != "" {
			l.EmptyMessage = "no pool's name starts with " + strconv.Quote(prefix)
		}
		for _, s := range pools {
			row := []string{s.Name}
			for _, n := range []uint32{s.Size, s.Free, s.Members, s.Waiting, s.Moving, s.Overdue, s.Delayed} {
				row = append(row, strconv.Itoa(int(n)))
			}
			if err := l.Add(nil, row...); err != nil {
				return err
			}
		}
		return l.Flush()
	})
}

func runPoolShow(ctx context.Context, c *cmdContext) error {
	name, err := c.nameArg()
	if err != nil {
		return err
	}
	return c.queryWithStaleHint(ctx, func(ctx context.Context, cl *client.Client) error {
		info, members, err := apitypes.ReadPool(ctx, cl, name, c.Flags.Bool("stale"))
		if err != nil {
			return err
		}
		defer c.warnOfFormerItems(ctx, cl, name, len(info.Items), func(i int) string { return info.Items[i].Name })
		return lockview.PrintPool(&c.Printer, info, members)
	})
}

func runPoolDelete(ctx context.Context, c *cmdContext) error {
	name, err := c.nameArg()
	if err != nil {
		return err
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		if err := cl.DeletePool(ctx, name); err != nil {
			return err
		}
		c.Infof("deleted pool %q", name)
		c.warnOfFormerItems(ctx, cl, name, 0, nil)
		return nil
	})
}
