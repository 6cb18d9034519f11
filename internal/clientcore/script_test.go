package clientcore_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/session"
)

// TestScripts runs the scenarios in testdata/scripts. Each line of a script has the form
//
//	TIME VERB [ARGUMENT] [KEY=VALUE...]
//
// The output repeats each line, followed by its effects and by the validity deadline if that has
// changed. Use -rewrite to update the expected output.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		var s *script
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "session":
				s = newScript(t, d)
				return s.effects()
			case "run":
				var out strings.Builder
				for line := range strings.Lines(d.Input) {
					line = strings.TrimSpace(line)
					effects := s.runLine(t, d.Pos, line)
					if d.HasArg("quiet") {
						effects = fmt.Sprintf("  %d effects\n", strings.Count(effects, "\n"))
					}
					fmt.Fprintf(&out, "%s\n%s", line, effects)
				}
				return out.String()
			default:
				t.Fatalf("%s: unknown directive %q", d.Pos, d.Cmd)
				return ""
			}
		})
	})
}

type script struct {
	core         *clientcore.Core
	names        map[clientcore.CallID]string // call names used in the script
	refs         []clientcore.Ref             // all opened sessions, oldest first
	id           session.ID                   // ID in the last OpenRequest
	lastValidity string
}

func newScript(t *testing.T, d *datadriven.TestData) *script {
	cfg := clientcore.Config{ID: session.ID{0xff, 0xff, 0xab}, TTL: 15 * time.Second}
	for _, arg := range d.CmdArgs {
		value, err := time.ParseDuration(arg.Vals[0])
		if err != nil {
			t.Fatalf("%s: %v", d.Pos, err)
		}
		switch arg.Key {
		case "ttl":
			cfg.TTL = value
		case "grace":
			cfg.Grace = value
		default:
			t.Fatalf("%s: unknown argument %q", d.Pos, arg.Key)
		}
	}
	core, err := clientcore.New(cfg)
	if err != nil {
		t.Fatalf("%s: %v", d.Pos, err)
	}
	return &script{core: core, names: map[clientcore.CallID]string{}, lastValidity: "never"}
}

// arguments holds the words that follow the verb of a line.
type arguments struct {
	t     *testing.T
	pos   string
	words []string
	pairs map[string]string
}

func (a *arguments) fail(format string, args ...any) {
	a.t.Helper()
	a.t.Fatalf("%s: %s", a.pos, fmt.Sprintf(format, args...))
}

func (a *arguments) word(i int) string {
	if i >= len(a.words) {
		a.fail("argument %d is missing", i+1)
	}
	return a.words[i]
}

func (a *arguments) connID(s string) clientcore.ConnID {
	return clientcore.ConnID(a.uint(cmp.Or(s, "0")))
}

func (a *arguments) uint(s string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(s, "0"), 10, 64)
	if err != nil {
		a.fail("%v", err)
	}
	return n
}

func (a *arguments) duration(s string) time.Duration {
	d, err := time.ParseDuration(cmp.Or(s, "0s"))
	if err != nil {
		a.fail("%v", err)
	}
	return d
}

func (a *arguments) code(s string, fallback clientcore.Code) clientcore.Code {
	if s == "" {
		return fallback
	}
	for c := clientcore.Code(1); c.String() != "?"; c++ {
		if c.String() == s {
			return c
		}
	}
	a.fail("unknown code %q", s)
	return 0
}

// runLine executes one line of a script and returns its output.
func (s *script) runLine(t *testing.T, pos, line string) string {
	words := strings.Fields(line)
	a := &arguments{t: t, pos: pos + ": " + line, pairs: map[string]string{}}
	if len(words) < 2 {
		a.fail("want a time and a verb")
	}
	now := a.duration(words[0])
	for _, w := range words[2:] {
		if key, value, ok := strings.Cut(w, "="); ok {
			a.pairs[key] = value
		} else {
			a.words = append(a.words, w)
		}
	}
	var out string
	if err := s.execute(now, words[1], a); err != nil {
		out = "  error: " + err.Error() + "\n"
	}
	return out + s.effects() + s.validity()
}

func (s *script) execute(now time.Duration, verb string, a *arguments) error {
	core := s.core
	switch verb {
	case "wake":
		core.Wake(now)
	case "pass": // advances time, calling Wake at each deadline
		for last := time.Duration(-1); ; {
			at, ok := core.Deadline()
			if !ok || at > now {
				break
			}
			if at <= last {
				a.fail("after Wake at %v, Deadline() = %v, want a later time", last, at)
			}
			core.Wake(at)
			last = at
		}
		core.Wake(now)
	case "connected":
		core.Connected(now, a.connID(a.word(0)))
	case "disconnected":
		core.Disconnected(now, a.connID(a.word(0)))
	case "suspended":
		core.Suspended(now, a.duration(a.word(0)))
	case "stop-postponing":
		core.StopPostponing(now)
	case "close":
		core.Close(now)
	case "acquire", "try", "do":
		kind := map[string]clientcore.OpKind{
			"acquire": clientcore.OpAcquire, "try": clientcore.OpTry, "do": clientcore.OpOther,
		}[verb]
		op := clientcore.Op{
			Kind:  kind,
			Wait:  a.duration(a.pairs["wait"]),
			Lease: slices.Contains(a.words, "lease"),
			Body:  a.word(0),
		}
		op.Names = []string{cmp.Or(a.pairs["lock"], a.word(0))}
		id, err := core.Do(now, op)
		s.names[id] = a.word(0)
		return err
	case "acquire-many":
		for i := range a.uint(a.word(0)) {
			if _, err := core.Do(now,
				clientcore.Op{Kind: clientcore.OpAcquire, Body: fmt.Sprint("many-", i)}); err != nil {
				return err
			}
		}
	case "release":
		id, err := core.Release(now, s.call(a))
		s.names[id] = "release-of-" + a.word(0)
		return err
	case "abandon":
		return core.Abandon(now, s.call(a))
	default:
		core.Receive(now, a.connID(a.pairs["slot"]), s.parseMessage(verb, a))
	}
	return nil
}

func (s *script) call(a *arguments) clientcore.CallID {
	var found clientcore.CallID
	for id, name := range s.names {
		if name == a.word(0) {
			found = max(found, id)
		}
	}
	if found == 0 {
		a.fail("unknown call %q", a.word(0))
	}
	return found
}

// ref returns the newest session, or the previous one if the line has session=old.
func (s *script) ref(a *arguments) clientcore.Ref {
	fromEnd := 1
	if a.pairs["session"] == "old" {
		fromEnd = 2
	}
	if len(s.refs) < fromEnd {
		a.fail("no such session")
	}
	return s.refs[len(s.refs)-fromEnd]
}

func (s *script) parseMessage(verb string, a *arguments) clientcore.Message {
	cluster := a.duration(a.pairs["cluster"])
	switch verb {
	case "open-response":
		return clientcore.OpenResponse{
			ID:          s.id,
			Code:        a.code(a.pairs["code"], clientcore.Done),
			Index:       a.uint(a.pairs["index"]),
			ClusterTime: cluster,
			Body:        a.pairs["reason"],
			Wait:        a.duration(a.pairs["wait"]),
		}
	case "keepalive-response":
		return clientcore.KeepAliveResponse{
			Ref:         s.ref(a),
			Number:      a.uint(a.word(0)),
			Code:        a.code(a.pairs["code"], clientcore.Done),
			ClusterTime: cluster,
			MayPostpone: slices.Contains(a.words, "may-postpone"),
		}
	case "response":
		return clientcore.Response{
			Ref:         s.ref(a),
			Seq:         a.uint(a.word(0)),
			Code:        a.code(a.word(1), 0),
			Token:       a.uint(a.pairs["token"]),
			NoEffect:    slices.Contains(a.words, "no-effect"),
			ClusterTime: cluster,
			Wait:        a.duration(a.pairs["wait"]),
		}
	case "revoked", "broken":
		return clientcore.Revoked{
			Ref:         s.ref(a),
			Token:       a.uint(a.word(0)),
			Pending:     verb == "broken",
			Grace:       a.duration(a.pairs["grace"]),
			ClusterTime: cluster,
		}
	case "close-response":
		return clientcore.CloseResponse{Ref: s.ref(a), Failed: slices.Contains(a.words, "failed")}
	case "throttle":
		return clientcore.Throttle{Limit: uint32(a.uint(a.word(0)))}
	case "no-quorum":
		return clientcore.NoQuorum{}
	case "leader", "follower", "no-leader":
		return clientcore.LeaderStatus{IsLeader: verb == "leader", NoLeader: verb == "no-leader"}
	default:
		a.fail("unknown verb %q", verb)
		return nil
	}
}

func (s *script) validity() string {
	valid := "never"
	if until, ok := s.core.ValidUntil(); ok {
		valid = until.String()
	}
	if valid == s.lastValidity {
		return ""
	}
	s.lastValidity = valid
	return "  valid until " + valid + "\n"
}

func (s *script) effects() string {
	var out strings.Builder
	for _, e := range s.core.Output() {
		fmt.Fprintf(&out, "  %s\n", s.formatEffect(e))
	}
	return out.String()
}

func (s *script) formatEffect(e clientcore.Effect) string {
	switch e := e.(type) {
	case clientcore.Send:
		return fmt.Sprintf("send on %d: %s", e.Conn, s.formatMessage(e.Message))
	case *clientcore.SendRequest:
		return s.formatEffect(clientcore.Send{Conn: e.Conn, Message: e.Request})
	case clientcore.Dial:
		return fmt.Sprint("dial ", e.Conn)
	case clientcore.HangUp:
		return fmt.Sprint("hang up ", e.Conn)
	case clientcore.Replace:
		return fmt.Sprint("replace ", e.Conn)
	case clientcore.Opened:
		s.refs = append(s.refs, e.Ref)
		return "OPENED " + formatRef(e.Ref)
	case clientcore.Jeopardy:
		return fmt.Sprint("JEOPARDY until ", e.ValidUntil)
	case clientcore.Safe:
		return fmt.Sprint("SAFE until ", e.ValidUntil)
	case clientcore.Lost:
		var holds []string
		for _, id := range e.Holds {
			holds = append(holds, s.name(id))
		}
		return fmt.Sprintf("LOST %s by %s, holds [%s]", formatRef(e.Ref), e.Cause, strings.Join(holds, " "))
	case clientcore.Acquired:
		return fmt.Sprintf("ACQUIRED %s token %d", s.name(e.Call), e.Token)
	case clientcore.Finished:
		return fmt.Sprintf("FINISHED %s: %s", s.name(e.Call), e.Code)
	case clientcore.Ended:
		if e.NeedsRelease {
			return fmt.Sprintf("ENDED %s token %d, to be released", s.name(e.Call), e.Token)
		}
		return fmt.Sprintf("ENDED %s token %d", s.name(e.Call), e.Token)
	case clientcore.Breaking:
		return fmt.Sprintf("BREAKING %s token %d, held until %v", s.name(e.Call), e.Token, e.Until)
	case clientcore.Closed:
		if e.Reason != nil {
			return fmt.Sprint("CLOSED: ", e.Reason)
		}
		return "CLOSED"
	default:
		return fmt.Sprintf("%T", e)
	}
}

func (s *script) name(id clientcore.CallID) string {
	return cmp.Or(s.names[id], fmt.Sprint("call ", id))
}

func formatRef(ref clientcore.Ref) string {
	return fmt.Sprintf("%x/%d@%d", ref.ID[:3], ref.ID[15], ref.Index)
}

func (s *script) formatMessage(msg clientcore.Message) string {
	switch msg := msg.(type) {
	case clientcore.OpenRequest:
		s.id = msg.ID
		return fmt.Sprintf("open %x/%d ttl %v grace %v", msg.ID[:3], msg.ID[15], msg.TTL, msg.Grace)
	case clientcore.KeepAlive:
		if msg.Urgent {
			return fmt.Sprintf("urgent keepalive %d of %s", msg.Number, formatRef(msg.Ref))
		}
		return fmt.Sprintf("keepalive %d of %s", msg.Number, formatRef(msg.Ref))
	case clientcore.Request:
		out := fmt.Sprintf("%s seq %d acked %d", formatOp(msg.Op), msg.Seq, msg.Acked)
		if len(msg.Seen) > 0 {
			out += fmt.Sprint(" seen ", msg.Seen)
		}
		return out + " of " + formatRef(msg.Ref)
	case clientcore.CloseRequest:
		return "close " + formatRef(msg.Ref)
	default:
		return fmt.Sprintf("%T", msg)
	}
}

func formatOp(op clientcore.Op) string {
	switch op.Kind {
	case clientcore.OpAcquire:
		if op.Wait > 0 {
			return fmt.Sprintf("acquire %v wait %v", op.Body, op.Wait)
		}
		return fmt.Sprint("acquire ", op.Body)
	case clientcore.OpTry:
		return fmt.Sprint("try ", op.Body)
	case clientcore.OpRelease:
		return fmt.Sprintf("release %v token %d", op.Body, op.Token)
	case clientcore.OpCancel:
		return fmt.Sprintf("cancel %d", op.Target)
	case clientcore.OpOther:
		return fmt.Sprint("do ", op.Body)
	default:
		return fmt.Sprintf("kind %d", op.Kind)
	}
}
