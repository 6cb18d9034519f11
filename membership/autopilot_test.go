package membership_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/membership"
)

const hour = time.Hour

// parseServers parses a cluster description such as "n1* n2 n3! l4 l5-". Names that start with "n"
// are voters, and the others are learners. A server is healthy unless its suffix indicates
// otherwise:
//
//	"*"  leader
//	"!"  dead for an hour
//	"?"  unreachable for a minute
//	"/"  unreachable for a second
//	"%"  running, but has left gossip
//	"~"  healthy for only a second
//	"-"  configured to stay a learner
func parseServers(spec string) (list []membership.Server) {
	for word := range strings.FieldsSeq(spec) {
		name := strings.TrimRight(word, "*!?~-/%")
		s := membership.Server{ID: name, Name: name, Voter: name[0] == 'n', Healthy: hour}
		switch {
		case strings.HasSuffix(word, "*"):
			s.Leader = true
		case strings.HasSuffix(word, "!"):
			s.Contact, s.Gossip, s.Healthy, s.Silent = hour, membership.Failed, 0, hour
		case strings.HasSuffix(word, "?"):
			s.Contact, s.Gossip, s.Healthy, s.Silent = time.Minute, membership.Failed, 0, time.Minute
		case strings.HasSuffix(word, "/"):
			s.Contact, s.Healthy, s.Silent = time.Second, 0, time.Second
		case strings.HasSuffix(word, "%"):
			s.Gossip, s.Silent = membership.Left, hour
		case strings.HasSuffix(word, "~"):
			s.Healthy = time.Second
		case strings.HasSuffix(word, "-"):
			s.NonVoter = true
		}
		list = append(list, s)
	}
	return list
}

func TestAdvise(t *testing.T) {
	for _, test := range []struct {
		size       int
		spec       string
		want       string
		wantReason string
	}{
		{0, "n1* n2 n3", "nothing", ""},
		{0, "n1* n2 n3 l4", "promote l4", "l4 has been healthy for 1h"},
		{0, "n1* n2 n3 l4-", "nothing", ""},
		{0, "n1* n2 n3 l4~", "nothing", ""},
		// Without a target size, no server is removed.
		{0, "n1* n2 n3! l4", "swap n3 for l4", "n3 has been silent"},
		{0, "n1* n2 n3? l4", "swap n3 for l4", ""},
		{0, "n1* n2 n3/ l4", "nothing", "would lower fault tolerance"},
		{5, "n1* n2 n3? l4", "swap n3 for l4", ""},
		{0, "n1* n2 n3 n4? l5", "promote l5", ""}, // the quorum stays at three
		{3, "n1* n2 n3% l4", "nothing", ""},
		{0, "n1* n2 n3! l4!", "nothing", ""}, // a dead learner is not removed either
		{3, "n1* n2 n3 l4", "nothing", ""},   // l4 remains a standby
		{3, "n1* n2 l4", "promote l4", ""},   // below the target size
		{3, "n1* n2 n3!", "nothing", "no learner is available"},
		{3, "n1* n2 n3! l4", "replace n3 by l4", "n3 has been silent for 1h"},
		{3, "n1* n2 n3! l4-", "nothing", "no learner is available"},
		{3, "n1* n2 n3! l4~", "nothing", "no learner is available"},
		{3, "n1* n2 n3? l4", "nothing", ""}, // n3 may be rebooting
		{3, "n1* n2! n3! l4", "nothing", "1 of 3 voters are healthy, 2 required (n2, n3 down)"},
		{3, "n1* n2 n3 n4!", "remove n4", "4 voters exceed the target of 3"},
		{3, "n1* n2 n3 n4! l5", "remove n4", ""},
		{5, "n1* n2 n3 n4! n5! l6 l7", "replace n4 by l6", ""}, // one change at a time
		{3, "n1* n2 n3 l4!", "remove l4", "learner l4"},
		{3, "n1* n2 n3! l4!", "remove l4", ""}, // the dead voter is kept
	} {
		p := membership.DefaultPolicy()
		p.Size = test.size
		got := membership.Advise(p, hour, parseServers(test.spec))
		if text := formatAdvice(got); text != test.want || !strings.Contains(got.Why, test.wantReason) {
			t.Errorf("size %d, servers %s: got %s (%s), want %s (%s)",
				test.size, test.spec, text, got.Why, test.want, test.wantReason)
		}
		earlyAdvice := membership.Advise(p, time.Second, parseServers(test.spec))
		if earlyAdvice.Action != membership.Nothing {
			t.Errorf("servers %s: got %s one second after the election, want nothing",
				test.spec, formatAdvice(earlyAdvice))
		}
	}
}

func formatAdvice(a membership.Advice) string {
	switch a.Action {
	case membership.Promote:
		return "promote " + a.In
	case membership.Replace:
		return "replace " + a.Out + " by " + a.In
	case membership.Swap:
		return "swap " + a.Out + " for " + a.In
	case membership.Remove:
		return "remove " + a.Out
	default:
		return a.Action.String()
	}
}

// TestAdviseInvariants applies advice to random clusters until there is none left. Each change must
// preserve the quorum, the target size and all healthy servers, and the sequence of changes must
// end.
func TestAdviseInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := membership.DefaultPolicy()
		p.Size = rapid.IntRange(0, 7).Draw(t, "size")
		words := []string{"n1*"}
		for i := range rapid.IntRange(0, 8).Draw(t, "servers") {
			kind := rapid.SampledFrom([]string{"n", "l"}).Draw(t, "kind")
			suffix := rapid.SampledFrom([]string{"", "!", "?", "~", "-", "/", "%"}).Draw(t, "mark")
			words = append(words, fmt.Sprintf("%s%d%s", kind, i+2, suffix))
		}
		list := parseServers(strings.Join(words, " "))
		for step := 0; ; step++ {
			if step > 20 {
				t.Fatalf("%v: advice does not terminate", words)
			}
			a := membership.Advise(p, hour, list)
			if a.Action == membership.Nothing {
				return
			}
			next := applyAdvice(t, list, a)
			before, after := voterHealth(p, list), voterHealth(p, next)
			if err := membership.CheckQuorum(before, after); err != nil {
				t.Fatalf("%v: %s: %v", words, formatAdvice(a), err)
			}
			if p.Size > 0 && len(after) < min(p.Size, len(before)) {
				t.Fatalf("%v: %s leaves %d voters, below the target of %d", words, formatAdvice(a), len(after), p.Size)
			}
			if membership.Margin(after) < membership.Margin(before) {
				t.Fatalf("%v: %s lowers fault tolerance from %d to %d",
					words, formatAdvice(a), membership.Margin(before), membership.Margin(after))
			}
			numDown := len(after) - membership.Majority(len(after)) - membership.Margin(after)
			if numDown > 0 && membership.Majority(len(after)) > membership.Majority(len(before)) {
				t.Fatalf("%v: %s raises the quorum while %d voters are down", words, formatAdvice(a), numDown)
			}
			list = next
		}
	})
}

func applyAdvice(t *rapid.T, list []membership.Server, a membership.Advice) (next []membership.Server) {
	for _, s := range list {
		switch s.ID {
		case a.Out:
			if s.Leader || defaultPolicy.Fit(s) {
				t.Fatalf("%s removes or demotes a healthy server", formatAdvice(a))
			}
			if a.Action != membership.Swap {
				continue
			}
			s.Voter = false
		case a.In:
			if s.Voter || s.NonVoter {
				t.Fatalf("%s promotes an ineligible server", formatAdvice(a))
			}
			s.Voter = true
		}
		next = append(next, s)
	}
	return next
}

var defaultPolicy = membership.DefaultPolicy()

func voterHealth(p membership.Policy, list []membership.Server) (voters []membership.Voter) {
	for _, s := range list {
		if s.Voter {
			voters = append(voters, membership.Voter{Name: s.Name, Healthy: p.Fit(s)})
		}
	}
	return voters
}

func TestCheckQuorum(t *testing.T) {
	voters := func(spec string) []membership.Voter { return voterHealth(defaultPolicy, parseServers(spec)) }
	for _, test := range []struct{ before, after, want string }{
		{"n1* n2 n3", "n1* n2", ""},
		{"n1* n2 n3!", "n1* n2", ""},
		{"n1* n2 n3!", "n1* n3!", "currently 2 of 3 voters are healthy, 2 required (n3 down); " +
			"after the change 1 of 2 voters are healthy, 2 required (n3 down)"},
		{"n1* n2! n3!", "n1*", "1 of 3 voters are healthy, 2 required (n2, n3 down), so no change can be committed"},
		{"n1*", "", "no voters would remain"},
	} {
		err := membership.CheckQuorum(voters(test.before), voters(test.after))
		if test.want == "" && err != nil ||
			test.want != "" && (!errors.Is(err, membership.ErrQuorum) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("CheckQuorum(%s, %s) = %v, want %q", test.before, test.after, err, test.want)
		}
	}
}
