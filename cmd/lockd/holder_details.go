package main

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

// detailIndent is the column at which the values of a detailBlock start.
const detailIndent = 12

// A detailBlock describes one holder or waiter as a heading and a list of labeled values.
type detailBlock struct {
	width int
	text  strings.Builder
}

// textWidth returns the width at which to wrap text on standard output.
func (c *cmdContext) textWidth() int {
	if width := output.Width(c.Stdout); width > 0 {
		return width
	}
	return output.DefaultWidth
}

// wrapText sanitizes text and breaks it into lines of at most width columns.
func wrapText(text string, width int) string {
	return strings.Join(output.Wrap(output.Sanitize(text), width), "\n")
}

// add appends a labeled value, unless the value is empty.
func (b *detailBlock) add(label, value string) {
	if value == "" {
		return
	}
	for _, line := range output.Wrap(output.Sanitize(value), b.width-detailIndent) {
		fmt.Fprintf(&b.text, "  %-*s%s\n", detailIndent-2, label, line)
		label = ""
	}
}

// addClient appends the values that identify the client of a holder or waiter.
func (b *detailBlock) addClient(p client.Person, origin client.Origin, session client.SessionID) {
	b.add("program", origin.Program)
	if p.PID != 0 {
		b.add("host", fmt.Sprintf("%s, PID %d", output.OrDash(p.Host), p.PID))
	} else {
		b.add("host", p.Host)
	}
	b.add("account", origin.Account)
	if session != (client.SessionID{}) {
		b.add("session", session.String())
	}
	b.add("trace", origin.TraceID)
}

// addNames appends the locks of a hold or request that covers more than one.
func (b *detailBlock) addNames(names []string) {
	if len(names) > 1 {
		b.add("locks", strings.Join(names, ", "))
	}
}

// formatHolderDetails describes a holder in lines of at most width columns.
func formatHolderDetails(h client.Holder, width int) string {
	b := detailBlock{width: width}
	fmt.Fprintf(&b.text, "holder %s (token %d)\n", output.Sanitize(output.OrDash(h.Identity)), h.Token)
	b.add("liveness", apitypes.DescribeHolderLiveness(h))
	if h.Result.Message != "" {
		b.add("message", strconv.Quote(h.Result.Message))
	}
	if apitypes.IsWorkedUpperBound(h) {
		b.add("worked", "at most "+textvalue.ApproxDuration(h.Worked))
	} else if h.Worked > 0 {
		b.add("worked", textvalue.ApproxDuration(h.Worked))
	}
	if h.Origin.Candidate && h.Ended == client.EndUnknown && h.Retained == client.EndUnknown {
		b.add("election", "leader")
	}
	if h.Broken != nil {
		b.add("break", formatPendingBreak(h.Broken))
	}
	b.addClient(h.Person, h.Origin, h.Session)
	slots := make([]string, len(h.Slots))
	for i, n := range h.Slots {
		slots[i] = strconv.Itoa(n)
	}
	b.add("slots", strings.Join(slots, ", "))
	b.addNames(h.Names)
	return b.text.String()
}

// formatWaiterDetails describes the waiter at a queue position, which counts from 1.
func formatWaiterDetails(w client.Waiter, position, width int) string {
	b := detailBlock{width: width}
	fmt.Fprintf(&b.text, "waiter %s (#%d)\n", output.Sanitize(output.OrDash(w.Identity)), position)
	b.add("liveness", apitypes.DescribeLiveness(w.Liveness))
	if w.Origin.Candidate {
		b.add("election", "standby")
	}
	b.addClient(w.Person, w.Origin, w.Session)
	if w.Mode == client.ModeSlot && w.Count > 0 {
		b.add("requests", output.Plural(w.Count, "slot", "slots"))
	}
	b.addNames(w.Names)
	b.add("value", output.FormatValue(w.Value))
	return b.text.String()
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
