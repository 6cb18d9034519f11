package session_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/lockd/lockd/session"
)

// TestScripts runs the scripts in testdata/scripts, which drive a Keeper as the leader's loop does.
// Use -rewrite to update the expected output. The commands are:
//
//	leader term=1            become leader, with a new Keeper
//	start S,T                apply the first entry of the term; S and T are the live sessions
//	session S ttl=15s [grace=2s]
//	                         set the parameters of S
//	run 15s                  run the loop for 15s, with one iteration every 20 ms
//	step                     run one iteration
//	pause 10s                advance the monotonic clock without running the loop
//	quorum on|off            set whether a round is acknowledged in the next iteration
//	ack                      acknowledge the latest round, even with "quorum off"
//	applied 7                set the applied index
//	read 9                   set the read index of acknowledged rounds
//	ka S 1 [age=100ms] [from=2] [node=3]
//	                         receive keepalive 1 of S
//	disconnect S [node=3]    report that a connection of S closed
//	opened S                 apply an entry that opens S
//	ended S                  apply an entry that ends S
//	apply on|off             set whether proposals are applied immediately (default off)
//	work [left] [next=5s] [clock=1s]
//	                         set the pending work of the applied state
//	stamp                    print the cluster time
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		h := &harness{t: t, sessions: make(map[string]session.Params), hasQuorum: true}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			h.t = t
			h.out.Reset()
			for line := range strings.SplitSeq(d.Input, "\n") {
				fmt.Fprintf(&h.out, "%s\n", line)
				h.execute(strings.Fields(line))
			}
			return h.out.String()
		})
	})
}

// harness simulates the leader's loop.
type harness struct {
	t         *testing.T
	out       strings.Builder
	now       time.Duration
	keeper    *session.Keeper
	sessions  map[string]session.Params
	hasQuorum bool
	autoApply bool
	round     uint64
	readIndex uint64
	applied   uint64
	work      session.Work
}

func (h *harness) params(name string) session.Params {
	h.t.Helper()
	s, ok := h.sessions[name]
	if !ok {
		s = session.Params{Life: session.Ref{Index: uint64(len(h.sessions) + 1)}, TTL: 15 * time.Second}
		copy(s.Life.ID[:], name)
		h.sessions[name] = s
	}
	return s
}

func (h *harness) parseDuration(s string) time.Duration {
	h.t.Helper()
	d, err := time.ParseDuration(s)
	if err != nil {
		h.t.Fatal(err)
	}
	return d
}

func (h *harness) parseUint(s string) uint64 {
	h.t.Helper()
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		h.t.Fatal(err)
	}
	return n
}

func argValue(words []string, key string) string {
	for _, word := range words {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			return value
		}
	}
	return ""
}

func (h *harness) execute(words []string) {
	h.t.Helper()
	switch words[0] {
	case "leader":
		h.keeper = session.NewKeeper(h.parseUint(argValue(words, "term")), h.now)
		h.round = 0
	case "start":
		var live []session.Params
		for name := range strings.SplitSeq(strings.Join(words[1:], ""), ",") {
			if name != "" {
				live = append(live, h.params(name))
			}
		}
		h.keeper.Start(h.now, h.work.Clock, slices.Values(live))
	case "session":
		s := h.params(words[1])
		s.TTL = h.parseDuration(argValue(words, "ttl"))
		if grace := argValue(words, "grace"); grace != "" {
			s.Grace = h.parseDuration(grace)
		}
		h.sessions[words[1]] = s
	case "run":
		for end := h.now + h.parseDuration(words[1]); h.now < end; {
			h.now += 20 * time.Millisecond
			h.step()
		}
	case "step":
		h.step()
	case "pause":
		h.now += h.parseDuration(words[1])
	case "quorum":
		h.hasQuorum = words[1] == "on"
	case "ack":
		h.keeper.RoundDone(h.round, h.readIndex)
	case "applied":
		h.applied = h.parseUint(words[1])
	case "read":
		h.readIndex = h.parseUint(words[1])
	case "apply":
		h.autoApply = words[1] == "on"
	case "work":
		h.setWork(words)
	case "stamp":
		fmt.Fprintf(&h.out, "  %s\n", h.keeper.Stamp(h.now))
	default:
		h.executeSessionCommand(words)
	}
}

func (h *harness) setWork(words []string) {
	clock := h.work.Clock
	h.work = session.Work{Clock: clock, Left: slices.Contains(words, "left")}
	if next := argValue(words, "next"); next != "" {
		h.work.Pending, h.work.Next = true, h.parseDuration(next)
	}
	if clock := argValue(words, "clock"); clock != "" {
		h.work.Clock = h.parseDuration(clock)
	}
}

func (h *harness) executeSessionCommand(words []string) {
	h.t.Helper()
	s := h.params(words[1])
	switch words[0] {
	case "ka":
		ka := session.KeepAlive{Life: s.Life, Number: h.parseUint(words[2])}
		if age := argValue(words, "age"); age != "" {
			ka.Age = h.parseDuration(age)
		}
		if from := argValue(words, "from"); from != "" {
			ka.From = h.parseUint(from)
		}
		if node := argValue(words, "node"); node != "" {
			ka.Node = h.parseUint(node)
		}
		h.keeper.KeepAlive(h.now, ka)
	case "disconnect":
		node := uint64(0)
		if name := argValue(words, "node"); name != "" {
			node = h.parseUint(name)
		}
		h.keeper.DisconnectedFrom(h.now, s.Life, node)
	case "opened":
		h.keeper.Opened(h.now, s)
	case "ended":
		h.keeper.Ended(s.Life)
	default:
		h.t.Fatalf("unknown command: %q", words)
	}
}

// step runs one iteration of the loop. If a quorum is available, it acknowledges the round that
// started in the previous iteration.
func (h *harness) step() {
	h.keeper.Step(h.now)
	if h.hasQuorum {
		h.keeper.RoundDone(h.round, h.readIndex)
	}
	out := h.keeper.Output(h.now, h.applied, h.work)
	logf := func(format string, args ...any) {
		fmt.Fprintf(&h.out, "  %s "+format+"\n", append([]any{h.now}, args...)...)
	}
	for _, resp := range out.Answers {
		result := [...]string{
			session.Renewed: "renewed", session.NotRenewed: "not renewed", session.Unknown: "unknown",
		}[resp.Verdict]
		logf("%s %d from %d: %s at %d", h.sessionName(resp.Life), resp.Number, resp.From, result, resp.ReadIndex)
	}
	for _, ref := range out.Expire {
		logf("expire %s in term %d", h.sessionName(ref), h.keeper.Term())
		if h.autoApply {
			h.keeper.Ended(ref)
		}
	}
	for _, ref := range out.Deserted {
		logf("%s is abandoned", h.sessionName(ref))
	}
	if out.Round != 0 {
		h.round = out.Round
		logf("round %d", out.Round)
	}
	if out.Tick {
		logf("tick %s", h.keeper.Stamp(h.now))
		if h.autoApply {
			h.work.Clock = h.keeper.Stamp(h.now)
		}
	}
	if out.Unfit {
		logf("unfit to lead")
	}
	if out.Wake < h.now || out.Wake > h.now+session.MaxLoopInterval {
		h.t.Fatalf("at %s: Wake = %s, want a time within MaxLoopInterval", h.now, out.Wake)
	}
}

func (h *harness) sessionName(ref session.Ref) string {
	for name, s := range h.sessions {
		if s.Life == ref {
			return name
		}
	}
	return ref.String()
}
