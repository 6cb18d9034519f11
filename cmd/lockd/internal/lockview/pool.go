package lockview

import (
	"fmt"
	"strconv"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// maxListedItems is the maximum number of rows in the table of a pool's items.
const maxListedItems = 100

// A Shard identifies the hold that a pool has granted to a member. Without it, such a hold cannot be
// distinguished from that of an election's leader. The zero value matches no hold.
type Shard struct {
	Pool string
	client.Item
}

// FormatPoolStatus returns a line with those numbers of a pool that [apitypes.DescribePool] omits.
func FormatPoolStatus(s client.PoolStatus) string {
	return fmt.Sprintf("%s, %d waiting, %d moving, %d overdue, %d delayed; settle time %s\n",
		output.Plural(int(s.Members), "member", "members"), s.Waiting, s.Moving, s.Overdue, s.Delayed,
		textvalue.FormatDuration(s.Settle))
}

// PrintPool prints the status, the members and the items of a pool.
func PrintPool(p *output.Printer, info client.PoolInfo, members []client.Holder) error {
	if p.JSON {
		return p.PrintJSON(apitypes.NewPool(info, members))
	}
	if err := printMembers(p, info.PoolStatus, members); err != nil {
		return err
	}
	items, note := selectItems(info.Items)
	rows := make([][]string, len(items))
	for i, item := range items {
		token := "-"
		if item.Token != 0 {
			token = strconv.FormatUint(item.Token, 10)
		}
		rows[i] = []string{item.Name, item.State.String(), token, output.OrDash(item.Holder.Identity)}
	}
	if err := printTable(p, []string{"item", "STATE", "TOKEN", "holder"}, rows); err != nil {
		return err
	}
	_, err := fmt.Fprint(p.Stdout, output.Paragraph(note))
	return err
}

// selectItems returns the items to list, and a note about the others. Of a large pool, it selects
// those that need attention, most urgent first.
func selectItems(all []client.Item) (items []client.Item, note string) {
	if len(all) <= maxListedItems {
		return all, ""
	}
	for _, state := range []client.ItemState{client.ItemOverdue, client.ItemDelayed, client.ItemMoving} {
		for _, item := range all {
			if item.State == state {
				items = append(items, item)
			}
		}
	}
	kind := "held or free "
	if len(items) > maxListedItems {
		items, kind = items[:maxListedItems], "more "
	}
	return items, output.Plural(len(all)-len(items), kind+"item is", kind+"items are") +
		" not shown; list all items with -o json"
}

// printMembers prints the status of a pool and a table of its members.
func printMembers(p *output.Printer, s client.PoolStatus, members []client.Holder) error {
	fmt.Fprintf(p.Stdout, "%s: %s\n%s", output.Sanitize(s.Name), apitypes.DescribePool(s), FormatPoolStatus(s))
	rows := make([][]string, len(members))
	for i, h := range members {
		status := []string{h.Liveness.State.String()}
		if h.Broken != nil {
			status = append(status, "breaking")
		}
		rows[i] = []string{
			output.OrDash(h.Identity), strconv.Itoa(h.Shards), textvalue.ApproxDuration(h.Since),
			strings.Join(status, ","), output.FormatValue(h.Value),
		}
	}
	return printTable(p, []string{"member", "SHARDS", "AGE", "STATUS", "value"}, rows)
}

// printTable prints an empty line and a table, unless it has no rows.
func printTable(p *output.Printer, header []string, rows [][]string) error {
	if len(rows) > 0 {
		fmt.Fprintln(p.Stdout)
	}
	table := output.Table{Header: header, Rows: rows}
	return table.Write(p.Stdout, output.Width(p.Stdout))
}

// ItemHint returns the advice for a command that needs an item, but was given the name of its pool.
func ItemHint(pool string) string {
	return fmt.Sprintf("%q is a pool; name one of its items as %s", pool, textvalue.ShellQuote(pool+"/ITEM"))
}
