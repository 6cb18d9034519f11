package main

import (
	"fmt"
	"slices"
	"strconv"

	client "github.com/lockd/lockd/client/go"
)

// BudgetWarningPercent is the usage of a budget at which lockd starts to warn.
const nearlyFull = 80

// budgetView is the usage of one budget of a node.
type budgetView struct {
	Budget  string         `json:"budget"`
	Used    uint64         `json:"used"` // bytes or a count; see format
	Limit   uint64         `json:"limit"`
	Percent int            `json:"percent"`
	Users   []consumerView `json:"users,omitempty"` // top consumers
}

// consumerView is a session, a host or a group of locks that uses part of a budget.
type consumerView struct {
	Used     uint64 `json:"used"`
	Session  string `json:"session,omitempty"`
	Identity string `json:"identity,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Prefix   string `json:"prefix,omitempty"` // lock name prefix
}

func newBudgetViews(u *client.Usage) (views []budgetView) {
	if u == nil {
		return nil
	}
	for _, b := range u.Budgets {
		s := budgetView{Budget: b.Name, Used: b.Used, Limit: b.Limit, Percent: b.Percent()}
		for _, t := range b.Users {
			consumer := consumerView{Used: t.Used, Identity: t.Identity, Host: t.Host, PID: t.PID, Prefix: t.Prefix}
			if t.Session != (client.SessionID{}) {
				consumer.Session = t.Session.String()
			}
			s.Users = append(s.Users, consumer)
		}
		views = append(views, s)
	}
	return views
}

func (b budgetView) format(n uint64) string {
	if slices.Contains([]string{"state", "buffers", "commands", "disk"}, b.Budget) {
		return size(n).about()
	}
	return strconv.FormatUint(n, 10)
}

// maxUsage returns the usage of the fullest budget as a percentage.
func maxUsage(budgets []budgetView) string {
	if len(budgets) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%%",
		slices.MaxFunc(budgets, func(a, b budgetView) int { return a.Percent - b.Percent }).Percent)
}

// printBudgets prints the budgets of a node and their top consumers.
func (c *cmdContext) printBudgets(budgets []budgetView) error {
	if len(budgets) == 0 {
		c.say("the node runs a release that does not report budgets")
		return nil
	}
	t := table{head: []string{"BUDGET", "FULL", "USED", "LIMIT"}}
	consumers := table{head: []string{"BUDGET", "USED", "SESSION", "consumer"}}
	for _, b := range budgets {
		t.rows = append(t.rows, []string{b.Budget, fmt.Sprintf("%d%%", b.Percent), b.format(b.Used), b.format(b.Limit)})
		for _, u := range b.Users {
			consumers.rows = append(consumers.rows,
				[]string{b.Budget, b.format(u.Used), orElse(u.Session, "-"), u.label()})
		}
	}
	for _, t := range []table{t, consumers} {
		if len(t.rows) == 0 {
			continue
		}
		fmt.Fprintln(c.out)
		if err := t.write(c.out, columns(c.out)); err != nil {
			return err
		}
	}
	return nil
}

// label returns the name of the consumer for a table.
func (t consumerView) label() string {
	switch {
	case t.Prefix != "":
		return "locks " + t.Prefix + "…"
	case t.Session == "":
		return "from " + t.Host
	}
	return orElse(t.Identity, t.Host)
}

// warnAboutBudgets reports the budgets that are full or nearly full.
func (c *cmdContext) warnAboutBudgets(nodes []nodeView) {
	for _, n := range nodes {
		for _, b := range n.Budgets {
			switch {
			case b.Budget == "disk" && b.Percent >= 100:
				c.say("%s: the disk is full and new locks are rejected; free some space or lower --min-free", n.Name)
			case b.Percent >= nearlyFull:
				c.say("%s: %s %d%% full, %s of %s; run \"lockd status %s\" to see the top consumers",
					n.Name, b.Budget, b.Percent, b.format(b.Used),
					b.format(b.Limit), n.Name)
			}
		}
	}
}
