package inspectcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// lookUpShard returns the shard that holds a lock, or the zero value if there is none or a read
// fails.
func (c *cmdContext) lookUpShard(ctx context.Context, cl *client.Client, l client.LockInfo) lockview.Shard {
	isCandidate := len(l.Holders) == 1 && l.Holders[0].Origin.Candidate
	if !isCandidate || l.Pool != nil || c.JSON || !strings.Contains(l.Name, "/") {
		return lockview.Shard{}
	}
	// A listing omits hidden pools, whereas a read of a guessed name would be audited as a denial.
	firstSegment, _, _ := strings.Cut(l.Name, "/")
	pools, _ := cl.Pools(ctx, firstSegment, c.readOptions()...)
	for _, pool := range pools {
		if !strings.HasPrefix(l.Name, locktypes.ItemLock(pool.Name, "")) {
			continue
		}
		info, _ := cl.Pool(ctx, pool.Name, c.readOptions()...)
		isShard := func(item client.Item) bool { return item.Member != 0 && item.Token == l.Holders[0].Token }
		if i := slices.IndexFunc(info.Items, isShard); i >= 0 {
			return lockview.Shard{Pool: pool.Name, Item: info.Items[i]}
		}
	}
	return lockview.Shard{}
}

// formatPoolAdvice returns the status of a pool and the next step, for "lockd why".
func formatPoolAdvice(s client.PoolStatus, width int) string {
	text := lockview.FormatPoolStatus(s)
	advice := "Only a request for any item, such as lockd lock --any, can name a pool. To list the items, run:"
	switch {
	case s.Size == 0:
		return text + "\nTo list the shards that are still held, run:\n  " +
			output.Sanitize(output.FormatCommand("ls", locktypes.ItemLock(s.Name, ""))) + "\n"
	case s.Overdue > 0:
		advice = "The owner of an overdue shard was asked to stop it, and may be hung. To find that owner, run:"
	case s.Free == 0 && s.Members > 0:
		advice = "The members keep the items as shards, so a request for any item waits until one of them is " +
			"released. To list the members, run:"
	case s.Free == 0:
		advice = "A request for any item waits until a holder releases one. To list the holders, run:"
	}
	return fmt.Sprintf("%s\n%s\n  %s\n",
		text, output.WrapText(advice, width), output.Sanitize(output.FormatCommand("pool show", s.Name)))
}

// adviseOnShard is like advise, for the connected owner of a shard.
func adviseOnShard(name string, shard lockview.Shard, h client.Holder) (advice, command string) {
	switch shard.State {
	case client.ItemOverdue:
		return describeAlive(h) + ", but has not released the shard " + locktypes.MoveTimeout.String() + " after it " +
				"was asked to stop, so it may be hung. Check the process, and if it is hung, run:",
			output.FormatCommand("break", name, fmt.Sprintf("--token %d --reason 'shard does not stop'", h.Token))
	case client.ItemMoving:
		return describeAlive(h) + ", and was asked to stop this shard. No action is needed: the shard moves when " +
			"its work has ended.", ""
	default:
		return describeAlive(h) + ", and runs this shard as a member of its pool. No action is needed: a member " +
			"keeps a shard until it moves.", ""
	}
}
