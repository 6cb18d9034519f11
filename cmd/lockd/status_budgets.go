package main

import (
	"fmt"
	"slices"
	"strconv"

	client "github.com/lockd/lockd/client/go"
)

// nearlyFull is from how many percent of a budget on people are told.
const nearlyFull = 80

// budgetShown is what is told of a budget of a node.
type budgetShown struct {
	Budget  string       `json:"budget"`
	Used    uint64       `json:"used"` // bytes of state, buffers and commands; else a number
	Limit   uint64       `json:"limit"`
	Percent int          `json:"percent"`
	Users   []takerShown `json:"users,omitempty"` // who take most
}

// takerShown is a session, a host, or a group of locks.
type takerShown struct {
	Used     uint64 `json:"used"`
	Session  string `json:"session,omitempty"`
	Identity string `json:"identity,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Prefix   string `json:"prefix,omitempty"` // of the names of locks
}

func showBudgets(u *client.Usage) (shown []budgetShown) {
	if u == nil {
		return nil
	}
	for _, b := range u.Budgets {
		s := budgetShown{Budget: b.Name, Used: b.Used, Limit: b.Limit, Percent: b.Percent()}
		for _, t := range b.Users {
			taker := takerShown{Used: t.Used, Identity: t.Identity, Host: t.Host, PID: t.PID, Prefix: t.Prefix}
			if t.Session != (client.SessionID{}) {
				taker.Session = t.Session.String()
			}
			s.Users = append(s.Users, taker)
		}
		shown = append(shown, s)
	}
	return shown
}

func (b budgetShown) amount(n uint64) string {
	if slices.Contains([]string{"state", "buffers", "commands", "disk"}, b.Budget) {
		return size(n).about()
	}
	return strconv.FormatUint(n, 10)
}

// fullest returns how full the budget is that has least room.
func fullest(budgets []budgetShown) string {
	if len(budgets) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%%", slices.MaxFunc(budgets, func(a, b budgetShown) int { return a.Percent - b.Percent }).Percent)
}

// printBudgets shows all budgets of a node, each with those who take most of it.
func (c *call) printBudgets(budgets []budgetShown) error {
	if len(budgets) == 0 {
		c.say("the node runs a release that does not tell how full it is")
		return nil
	}
	t := table{head: []string{"BUDGET", "FULL", "USED", "LIMIT"}}
	who := table{head: []string{"BUDGET", "USED", "SESSION", "who"}}
	for _, b := range budgets {
		t.rows = append(t.rows, []string{b.Budget, fmt.Sprintf("%d%%", b.Percent), b.amount(b.Used), b.amount(b.Limit)})
		for _, u := range b.Users {
			who.rows = append(who.rows, []string{b.Budget, b.amount(u.Used), orElse(u.Session, "-"), u.who()})
		}
	}
	for _, t := range []table{t, who} {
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

// who names the taker for people.
func (t takerShown) who() string {
	switch {
	case t.Prefix != "":
		return "locks " + t.Prefix + "…"
	case t.Session == "":
		return "from " + t.Host
	}
	return orElse(t.Identity, t.Host)
}

// sayFull prints the budgets that are full or nearly full.
func (c *call) sayFull(nodes []nodeShown) {
	for _, n := range nodes {
		for _, b := range n.Budgets {
			switch {
			case b.Budget == "disk" && b.Percent >= 100:
				c.say("%s: the disk is full and new locks are rejected; free some space or lower --min-free", n.Name)
			case b.Percent >= nearlyFull:
				c.say("%s: %s %d%% full, %s of %s; \"lockd status %s\" shows who takes most", n.Name, b.Budget, b.Percent, b.amount(b.Used),
					b.amount(b.Limit), n.Name)
			}
		}
	}
}
