package lockview

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// detailIndent is the column at which the values of a DetailBlock start.
const detailIndent = 12

// A DetailBlock describes one holder or waiter as a heading and a list of labeled values.
type DetailBlock struct {
	Width int // in columns
	Text  strings.Builder
}

// Add appends a labeled value, unless the value is empty.
func (b *DetailBlock) Add(label, value string) {
	if value == "" {
		return
	}
	for _, line := range output.Wrap(output.Sanitize(value), b.Width-detailIndent) {
		fmt.Fprintf(&b.Text, "  %-*s%s\n", detailIndent-2, label, line)
		label = ""
	}
}

// addClient appends the values that identify the client of a holder or waiter.
func (b *DetailBlock) addClient(p client.Person, origin client.Origin, session client.SessionID) {
	b.Add("program", origin.Program)
	if p.PID != 0 {
		b.Add("host", fmt.Sprintf("%s, PID %d", output.OrDash(p.Host), p.PID))
	} else {
		b.Add("host", p.Host)
	}
	b.Add("account", origin.Account)
	if session != (client.SessionID{}) {
		b.Add("session", session.String())
	}
	b.Add("trace", origin.TraceID)
}

// addNames appends the locks of a hold or request that covers more than one.
func (b *DetailBlock) addNames(names []string) {
	if len(names) > 1 {
		b.Add("locks", strings.Join(names, ", "))
	}
}

// FormatHolderDetails describes a holder in lines of at most width columns. The shard may be zero.
func FormatHolderDetails(h client.Holder, shard Shard, width int) string {
	b, noun, isMember := DetailBlock{Width: width}, "holder", apitypes.IsMember(h.Mode, h.Origin)
	if isMember {
		noun = "member"
	}
	fmt.Fprintf(&b.Text, "%s %s (token %d)\n", noun, output.Sanitize(output.OrDash(h.Identity)), h.Token)
	b.Add("liveness", apitypes.DescribeHolderLiveness(h))
	if h.Result.Message != "" {
		b.Add("message", strconv.Quote(h.Result.Message))
	}
	if apitypes.IsWorkedUpperBound(h) {
		b.Add("worked", "at most "+textvalue.ApproxDuration(h.Worked))
	} else if h.Worked > 0 {
		b.Add("worked", textvalue.ApproxDuration(h.Worked))
	}
	switch {
	case shard.Pool != "":
		b.Add("shard", fmt.Sprintf("%q of the pool %q, %s", shard.Name, shard.Pool, shard.State))
	case h.Origin.Candidate && !isMember && h.Ended == client.EndUnknown && h.Retained == client.EndUnknown:
		b.Add("election", "leader")
	}
	if h.Shards > 0 {
		b.Add("shards", strconv.Itoa(h.Shards))
	}
	if h.PoolCount > 0 {
		b.Add("granted", "by a pool with a count of "+strconv.Itoa(h.PoolCount))
	}
	if h.Broken != nil {
		b.Add("break", formatPendingBreak(h.Broken))
	}
	b.addClient(h.Person, h.Origin, h.Session)
	slots := make([]string, len(h.Slots))
	for i, n := range h.Slots {
		slots[i] = strconv.Itoa(n)
	}
	b.Add("slots", strings.Join(slots, ", "))
	b.addNames(h.Names)
	return b.Text.String()
}

// FormatWaiterDetails describes the waiter at a queue position, which counts from 1.
func FormatWaiterDetails(w client.Waiter, position, width int) string {
	b := DetailBlock{Width: width}
	fmt.Fprintf(&b.Text, "waiter %s (#%d)\n", output.Sanitize(output.OrDash(w.Identity)), position)
	b.Add("liveness", apitypes.DescribeLiveness(w.Liveness))
	if w.Origin.Candidate {
		b.Add("election", "standby")
	}
	if w.Standby {
		b.Add("job", "standby")
	}
	b.addClient(w.Person, w.Origin, w.Session)
	if w.Mode == client.ModeSlot && w.Count > 0 {
		b.Add("requests", output.Plural(w.Count, "slot", "slots"))
	}
	b.addNames(w.Names)
	b.Add("value", output.FormatValue(w.Value))
	return b.Text.String()
}

// formatPendingBreak states the deadline, the operator and the reason of a break.
func formatPendingBreak(b *client.BrokenError) string {
	text := "grace period has ended"
	if left := time.Until(b.Until); left > 0 {
		text = "grace period ends in " + textvalue.ApproxDuration(left)
	}
	if b.By != "" {
		text += "; by " + b.By
	}
	if b.Account != "" {
		text += " (account " + b.Account + ")"
	}
	if b.Reason != "" {
		text += fmt.Sprintf("; reason: %q", b.Reason)
	}
	return text
}
