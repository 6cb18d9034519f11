package inspectcmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const (
	// minWideTerminal is the terminal width from which listings show all of their columns.
	minWideTerminal = 120
	// hintTimeout limits the search for a hint after an empty listing.
	hintTimeout = time.Second
)

func staleFlag() cli.Flag {
	return &cli.BoolFlag{
		Name: "stale",
		Usage: "Read the node's local state, which may be outdated; " +
			"this is faster than the default linearizable read and needs no leader",
	}
}

// prefixFlag returns the flag of a listing that also takes PREFIX as an argument. With it, the form
// "--prefix PREFIX" works as it does for history and watch.
func prefixFlag() cli.Flag {
	return &cli.StringFlag{Name: "prefix", Usage: "Same as the argument `PREFIX`"}
}

// listPrefix returns the first argument or the value of --prefix.
func (c *cmdContext) listPrefix() (string, error) {
	switch args := c.PositionalArgs(); {
	case len(args) == 0:
		return c.Flags.String("prefix"), nil
	case len(args) > 1:
		return "", c.UnexpectedArg(args[1], "")
	case c.Flags.IsSet("prefix"):
		return "", c.UsageErrorf("PREFIX and --prefix cannot be combined")
	default:
		return args[0], nil
	}
}

// readOptions returns the client options for --stale.
func (c *cmdContext) readOptions() []client.ReadOption {
	if c.Flags.Bool("stale") {
		return []client.ReadOption{client.Stale()}
	}
	return nil
}

// livenessOptions is like readOptions, but also requests liveness unless the read is stale. A stale
// read must not wait for the leader.
func (c *cmdContext) livenessOptions() []client.ReadOption {
	if c.Flags.Bool("stale") {
		return c.readOptions()
	}
	return []client.ReadOption{client.WithLiveness()}
}

// isNarrowTerminal reports whether a listing must omit columns to fit. Piped output is never
// narrow, because scripts depend on the positions of its columns.
func (c *cmdContext) isNarrowTerminal() bool {
	width := output.Width(c.Stdout)
	return width > 0 && width < minWideTerminal
}

func lsCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "ls",
		Category:  command.GroupInspect,
		Usage:     "List locks",
		UsageText: "lockd ls [PREFIX] [flags]",
		Flags: []cli.Flag{
			prefixFlag(),
			&cli.StringFlag{Name: "search", Usage: "Show only locks whose name contains `TEXT`, ignoring case"},
			&cli.StringFlag{Name: "host", Usage: "Show only locks held from `HOST` (short or fully qualified name)"},
			&cli.StringFlag{
				Name: "holder", Usage: "Show only locks whose holder's identity contains `TEXT`, ignoring case",
			},
			&cli.DurationFlag{Name: "older-than", Usage: "Show only locks held for longer than `DURATION`"},
			staleFlag(),
		},
		Description: `Lists the locks that have holders or waiters, and that you may see. PREFIX is
the start of a name, not a pattern. For jobs that are not running now, use
"lockd jobs".

HOLDER, AGE and STATUS describe the oldest holder. STATUS is connected,
unresponsive, disconnected, lease or unknown, followed by ",breaking" while a
break is pending. The key of a Redis or Kubernetes client is listed as a lease,
with ",no-expiry" if it lasts until it is deleted. A finished job in its minimum
hold time has a status such as "finished,failed,free-in-4m". A terminal narrower
than 120 columns omits KIND, TOKEN and "finished,", and shows a semaphore's HELD
as holders/slots. The holders of a pool are its members, and its items are
listed as locks while they are in use.

--host, --holder and --older-than filter by holder: a lock is listed only if one
of its holders matches all the filters that you set. If several holders of a
lock match, only the first is shown.

Examples:
lockd ls
lockd ls jobs/ -o json
lockd ls --search nightly
lockd ls --host db1               # before shutting down db1
lockd ls --older-than 1h`,
		Action: action(p, runLs),
	}
}

// listFilters returns the client options for the filter flags of "lockd ls".
func (c *cmdContext) listFilters() (options []client.ReadOption) {
	if c.Flags.IsSet("host") {
		options = append(options, client.HeldOn(c.Flags.String("host")))
	}
	if c.Flags.IsSet("holder") {
		options = append(options, client.HeldBy(c.Flags.String("holder")))
	}
	if c.Flags.IsSet("older-than") {
		options = append(options, client.HeldFor(c.Flags.Duration("older-than")))
	}
	return options
}

func runLs(ctx context.Context, c *cmdContext) error {
	prefix, err := c.listPrefix()
	if err != nil {
		return err
	}
	search, filters := c.Flags.String("search"), c.listFilters()
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		l, add := c.newLockList(len(filters) > 0)
		if len(filters) > 0 || search != "" {
			l.EmptyMessage = "no locks match the filters"
		}
		// A page of a filtered listing can be empty, so the timeout cannot apply per lock.
		options := append(c.livenessOptions(),
			client.WithHolder(), client.NameContains(search), client.PageTimeout(c.Timeout()))
		empty := true
		for s, err := range cl.List(ctx, prefix, append(options, filters...)...) {
			if err == nil {
				err = add(s)
			}
			if err != nil {
				return err
			}
			empty = false
		}
		if err := l.Flush(); err != nil {
			return err
		}
		if empty {
			c.printListHint(ctx, cl, prefix, search)
		}
		return nil
	})
}

// newLockList returns the output of "lockd ls", and a function that adds a lock to it. The holder's
// identity can contain spaces, so it is the last column, except in a list that is filtered by
// holder. Scripts depend on the order of that list's columns.
func (c *cmdContext) newLockList(filteredByHolder bool) (l *output.List, add func(client.Summary) error) {
	switch {
	case filteredByHolder:
		l = c.NewList("name", "holder", "host", "AGE", "WAITING", "STATUS")
		add = func(s client.Summary) error {
			age, status, _ := c.holderCells(s)
			return l.Add(apitypes.NewHeldSummary(s),
				s.Name, s.Holder.Identity, s.Holder.Host, age, strconv.Itoa(s.Waiting), status)
		}
	case c.isNarrowTerminal():
		l = c.NewList("name", "HELD", "WAITING", "AGE", "STATUS", "holder")
		add = func(s client.Summary) error {
			held := strconv.Itoa(s.Held)
			if s.Slots > 0 {
				held += "/" + strconv.Itoa(s.Slots)
			}
			age, status, holder := c.holderCells(s)
			return l.Add(apitypes.NewListedLock(s), s.Name, held, strconv.Itoa(s.Waiting), age, status, holder)
		}
	default:
		l = c.NewList("name", "KIND", "HELD", "WAITING", "TOKEN", "AGE", "STATUS", "holder")
		add = func(s client.Summary) error {
			age, status, holder := c.holderCells(s)
			kind := lockview.FormatKind(s.Slots)
			if s.IsPool {
				kind = "pool"
			}
			return l.Add(apitypes.NewListedLock(s), s.Name, kind, strconv.Itoa(s.Held),
				strconv.Itoa(s.Waiting), strconv.FormatUint(s.Newest, 10), age, status, holder)
		}
	}
	l.EmptyMessage = "no active locks"
	return l, add
}

// holderCells returns the table cells that describe the holder of a listed lock.
func (c *cmdContext) holderCells(s client.Summary) (age, status, holder string) {
	holder = output.OrDash(s.Holder.Identity)
	if s.IsPool {
		holder = "(pool, " + output.Plural(s.Held, "member", "members") + ")"
	}
	if !s.HasHolder {
		return "-", "-", holder
	}
	status = s.Liveness.State.String()
	if s.Retained != client.EndUnknown {
		status = c.retainedStatus(s)
	} else if apitypes.LivenessNeverExpires(s.Liveness) {
		status += ",no-expiry"
	}
	if s.Breaking {
		status += ",breaking"
	}
	return textvalue.ApproxDuration(s.HeldFor), status, holder
}

// retainedStatus returns the STATUS of a hold that remains only for its minimum hold time. Like
// every status, it is one word, so that scripts can split a row at spaces.
func (c *cmdContext) retainedStatus(s client.Summary) string {
	status := apitypes.DescribeRetained(s.Retained, client.Result{}, 0)
	switch {
	case s.Result.Outcome == client.OutcomeUnknown:
	case c.isNarrowTerminal():
		status = s.Result.Outcome.String()
	default:
		status += "," + s.Result.Outcome.String()
	}
	if left := s.Liveness.ExpiresIn; left > 0 {
		status += ",free-in-" + textvalue.ApproxDuration(left)
	}
	return status
}

// printListHint explains an empty listing if the prefix or the search text is probably mistaken.
func (c *cmdContext) printListHint(ctx context.Context, cl *client.Client, prefix, search string) {
	const wildcards = "*?"
	switch wildcard := strings.IndexAny(prefix, wildcards); {
	case wildcard > 0 && strings.TrimRight(prefix, "*") == prefix[:wildcard]:
		c.Infof("ls takes a name prefix, not a pattern; try the prefix %q", prefix[:wildcard])
	case wildcard >= 0:
		c.Infof("ls takes a name prefix, not a pattern; use --search TEXT to match any part of a name")
	case strings.ContainsAny(search, wildcards):
		c.Infof("--search takes plain text, not a pattern; omit the wildcards")
	// The prefix is valid, so a script expects no output and no search of all locks.
	case prefix != "" && search == "" && !c.JSON && !c.Quiet && output.IsTerminal(c.Stdout):
		ctx, cancel := context.WithTimeout(ctx, min(hintTimeout, c.Timeout()))
		defer cancel()
		options := append(c.listFilters(), client.Stale(), client.NameContains(prefix), client.PageSize(1))
		for s, err := range cl.List(ctx, "", options...) {
			if err == nil { // the hint is optional, so a failed search is not reported
				c.Infof("no name starts with %q, but %q contains it; try --search %q", prefix, s.Name, prefix)
			}
			break
		}
	}
}
