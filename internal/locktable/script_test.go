package locktable_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// TestScripts runs the scripts in testdata/scripts. Each line is a log entry or a query. After
// every entry, the test rebuilds the state from its records and compares it with the original. Run
// with -rewrite to update the expected output.
//
// These lines are log entries. S and T are sessions, X and Y are locks, and L and M are lease IDs.
// The number after a session is the sequence number of the request.
//
//	open S [ttl=15s] [grace=2s] [as=S2]
//	close S
//	expire S,T [term=1] [waiters]
//	tick [term=1]
//	upgrade 5 [term=1]
//	incarnate ID [seed=N] [wait=1m] [exact] [reset]
//	end-embargo [term=1]
//	acquire S 1 X,Y [try|wait=5s] [shared|slots=3] [owner=7] [reentrant] [delay=5s]
//	    [lease=L:1m] [value=v] [acked=N] [seen=N,N] [priority=5] [count=2] [parent=7] [min=1m]
//	release S 2 X token=1
//	cancel S 3 X target=1
//	value S 4 X token=1 v [lease=L]
//	renew L X token=1 ttl=1m
//	unlease L X token=1
//	take L X token=1 new=M ttl=1m
//	break X token=1 [by=me] [reason=text] [grace=30s] [now]
//	end-broken X token=1 [term=1]
//	slots X 5
//	pool P [count=2] [items=a,b] [settle=1s] [delete]
//	nominate S 5 X token=1 [T 2]
//	ready T 3 target=2
//
// Any of them accepts for=NAME:SESSIONS:HOLDS:WAITS, which sets the account and its quotas. A quota
// of 0 means unlimited. The options are outcome=failed, exit=3, message=text, lost, span=TEXT,
// jobs=MASK, unix=MILLISECONDS, liveness=N, any, join and member=TOKEN.
//
// The other lines control the test or print state:
//
//	time 5s                    set the cluster time of the following entries
//	term 2                     set the term of the following entries
//	acquire-many S 1 1000 m/   acquire m/0 to m/999, with sequence numbers from 1
//	tick-all                   tick until no deferred work remains
//	reload                     replace the table with one rebuilt from its records
//	show X                     print the holders and waiters of a lock
//	check X token=1            print the result of CheckToken
//	explain X [options]        print the result of Explain for an acquire
//	accounts                   print the sessions, holds and waits of each account
//	jobs                       print the monitored locks
//	revocations S              print the revocations of a session
//	records                    print the number of records
//	version                    print the cluster version
//	work                       print the result of Work
//	seed wall=DATE [build=DATE] [saved=DATE] [counter=N]
//	                           print the result of TokenSeed
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		env := newScriptEnv(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			env.t = t
			var out strings.Builder
			for line := range strings.SplitSeq(d.Input, "\n") {
				fmt.Fprintf(&out, "%s\n", env.runLine(strings.TrimSpace(line)))
			}
			return out.String()
		})
		if testing.Verbose() {
			t.Log(filepath.Base(path), env.index, "entries")
		}
	})
}

// maxPrintedEffects is the maximum number of effects that a script prints for one entry.
const maxPrintedEffects = 10

// scriptEnv is the state of one script: a Table, its checkpoint and the sessions by name.
type scriptEnv struct {
	t        *testing.T
	table    *locktable.Table
	index    uint64
	term     uint64
	clock    time.Duration
	sessions map[string]session.Ref
	store    *memStore
	watcher  watcher
}

func newScriptEnv(t *testing.T) *scriptEnv {
	t.Helper()
	return &scriptEnv{
		t:        t,
		table:    locktable.NewTable(),
		term:     1,
		sessions: make(map[string]session.Ref),
		store:    newMemStore(),
		watcher:  newWatcher(),
	}
}

func idFromName(name string) (id session.ID) {
	copy(id[:], name)
	return id
}

// args contains the positional words and the key=value pairs of a script line.
type args struct {
	words []string
	pairs map[string]string
}

func parseLine(line string) args {
	a := args{pairs: make(map[string]string)}
	for word := range strings.FieldsSeq(line) {
		if key, value, ok := strings.Cut(word, "="); ok {
			a.pairs[key] = value
		} else {
			a.words = append(a.words, word)
		}
	}
	return a
}

func (a args) has(word string) bool { return slices.Contains(a.words, word) }

func (env *scriptEnv) number(s string) uint64 {
	env.t.Helper()
	if s == "" {
		return 0
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		env.t.Fatal(err)
	}
	return n
}

func (env *scriptEnv) duration(s string, fallback time.Duration) time.Duration {
	env.t.Helper()
	if s == "" {
		return fallback
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		env.t.Fatal(err)
	}
	return d
}

func (env *scriptEnv) runLine(line string) string {
	a := parseLine(line)
	switch a.words[0] {
	case "time":
		env.clock = env.duration(a.words[1], 0)
		return line
	case "term":
		env.term = env.number(a.words[1])
		return line
	case "check":
		c := env.table.CheckToken(a.words[1], env.number(a.pairs["token"]))
		return fmt.Sprintf("%s: %s newest=%d floor=%d", line, c.Validity, c.Newest, c.Floor)
	case "show":
		return env.show(a.words[1])
	case "explain":
		c, _ := env.acquire(args{append([]string{"", "", ""}, a.words[1:]...), a.pairs},
			locktable.Request{}).(*locktable.Acquire)
		explanation := env.table.Explain(c)
		return fmt.Sprintf("%s: %s until=%s elsewhere=%s",
			line, explanation.Obstacle, explanation.Until, strings.Join(explanation.Elsewhere, ","))
	case "revocations":
		for r := range env.table.Revocations(idFromName(a.words[1])) {
			line += fmt.Sprintf("\n    %s token=%d at=%s @%d", r.Name, r.Token, r.At, r.Index)
		}
		return line
	case "jobs":
		for job := range env.table.Jobs() {
			line += fmt.Sprintf("\n    %s %s, last success %d",
				job.Name, job.Outcome, max(job.LastSuccess.UnixMilli(), 0))
		}
		return line
	case "records":
		_, n := env.table.Hash()
		return fmt.Sprintf("records: %d", n)
	case "accounts":
		return strings.TrimSpace(fmt.Sprint("accounts: ", slices.Collect(env.table.Accounts())))
	case "work":
		work := env.table.Work()
		return fmt.Sprintf("work: clock=%s left=%t pending=%t next=%s", work.Clock, work.Left, work.Pending, work.Next)
	case "version":
		return fmt.Sprintf("version: %d", env.table.Version())
	case "seed":
		return line + ": " + env.seed(a)
	case "acquire-many":
		return env.acquireMany(a)
	case "tick-all":
		for n := 0; ; n++ {
			if !env.table.Work().Left {
				return fmt.Sprintf("%s: %d ticks", line, n)
			}
			env.apply(&locktable.Tick{Term: env.term})
		}
	case "reload":
		env.table = env.store.load(env.t)
		return line
	}
	applied := env.apply(env.command(a))
	out := fmt.Sprintf("%d %s: %s", env.index, line, formatReply(applied.Reply))
	for _, step := range applied.Cycle {
		out += fmt.Sprintf("\n    %s:%d waits for %s", env.sessionName(step.Session), step.Owner, step.Name)
	}
	for i, e := range applied.Effects {
		if i == maxPrintedEffects {
			return fmt.Sprintf("%s\n    and %d more effects", out, len(applied.Effects)-i)
		}
		if e.Kind == locktable.Opened {
			name := a.pairs["as"]
			if name == "" {
				name = a.words[1]
			}
			env.sessions[name] = e.Session
		}
		out += "\n    " + env.formatEffect(e)
	}
	return out
}

// acquireMany acquires a series of numbered locks with consecutive sequence numbers.
func (env *scriptEnv) acquireMany(a args) string {
	env.t.Helper()
	req := locktable.Request{Session: env.session(a.words[1])}
	first, n := env.number(a.words[2]), env.number(a.words[3])
	for i := range n {
		req.Seq, req.Acked = first+i, first+i-1
		c := &locktable.Acquire{
			Request: req,
			Names:   []string{fmt.Sprint(a.words[4], i)},
			Mode:    locktable.Exclusive,
			Owner:   req.Seq,
		}
		env.index++
		applied, err := env.table.Apply(env.index, env.term, locktable.Encode(c))
		if err != nil || applied.Reply.Code != locktable.Granted {
			env.t.Fatalf("acquire %s: got %v, %v; want granted", c.Names[0], applied.Reply.Code, err)
		}
		env.watcher.applyEvents(env.t, applied.Events)
	}
	env.store.storeChanges(env.t, env.table)
	return fmt.Sprintf("%d granted", n)
}

func (env *scriptEnv) apply(cmd locktable.Command) locktable.Applied {
	env.t.Helper()
	env.index++
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, env.clock)
	a, isAcquire := cmd.(*locktable.Acquire)
	var obstacle locktable.Obstacle
	if isAcquire {
		obstacle = env.table.Explain(a).Obstacle
	}
	applied, err := env.table.Apply(env.index, env.term, data)
	if err != nil {
		env.t.Fatal(err)
	}
	if isAcquire && obstacle == locktable.NoObstacle && len(a.Names) == 1 &&
		(applied.Reply.Code == locktable.Queued || applied.Reply.Code == locktable.Held) {
		env.t.Errorf("entry %d: Explain reported no obstacle for %s, but the reply is %v",
			env.index, a.Names[0], applied.Reply.Code)
	}
	env.watcher.applyEvents(env.t, applied.Events)
	env.watcher.removeGranted(applied.Effects)
	if !env.table.Work().Left {
		env.watcher.compare(env.t, env.table, applied.Events)
	}
	env.store.save(env.t, env.table)
	return applied
}

func (env *scriptEnv) session(name string) session.Ref {
	env.t.Helper()
	ref, ok := env.sessions[name]
	if !ok {
		env.t.Fatalf("session %q was not opened", name)
	}
	return ref
}

func (env *scriptEnv) termOf(a args) uint64 {
	if s := a.pairs["term"]; s != "" {
		return env.number(s)
	}
	return env.term
}

func (env *scriptEnv) command(a args) locktable.Command {
	cmd := env.parseCommand(a)
	if limits := strings.Split(a.pairs["for"], ":"); len(limits) == 4 {
		account := &locktable.Account{Name: limits[0]}
		account.Sessions = uint32(env.number(limits[1]))
		account.Holds = uint32(env.number(limits[2]))
		account.Waits = uint32(env.number(limits[3]))
		locktable.SetAccount(cmd, account)
	}
	if o := env.options(a); !reflect.ValueOf(o).IsZero() {
		locktable.SetOptions(cmd, &o)
	}
	return cmd
}

func (env *scriptEnv) options(a args) locktable.Options {
	o := locktable.Options{
		Result: locktable.Result{
			HasExitCode: a.pairs["exit"] != "", ExitCode: uint32(env.number(a.pairs["exit"])),
			Message: a.pairs["message"],
		},
		Lost: a.has("lost"), Jobs: env.number(a.pairs["jobs"]), UnixMilli: env.number(a.pairs["unix"]),
		RetryFailed: a.has("retry-failed"), NotStarted: a.has("not-started"),
		ExpectEvery: env.duration(a.pairs["every"], 0), Every: a.pairs["schedule"],
		StartedAt: env.number(a.pairs["started"]), Attempts: uint32(env.number(a.pairs["attempts"])),
		Completed: env.number(a.pairs["completed"]),
		Any:       a.has("any"), Join: a.has("join"), Member: env.number(a.pairs["member"]),
		Period: locktable.Period{Start: env.number(a.pairs["period-start"]), End: env.number(a.pairs["period-end"])},
	}
	for outcome := locktypes.Succeeded; outcome <= locktypes.Interrupted; outcome++ {
		if outcome.String() == a.pairs["outcome"] {
			o.Result.Outcome = outcome
		}
	}
	if span := a.pairs["span"]; span != "" {
		o.HoldSpan = []byte(span)
	}
	if state := a.pairs["liveness"]; state != "" {
		o.Liveness = []byte{byte(env.number(state))}
	}
	return o
}

func (env *scriptEnv) parseCommand(a args) locktable.Command {
	switch a.words[0] {
	case "open":
		return &locktable.Open{
			ID:    idFromName(a.words[1]),
			TTL:   env.duration(a.pairs["ttl"], 15*time.Second),
			Grace: env.duration(a.pairs["grace"], 0),
		}
	case "close":
		return &locktable.Close{Session: env.session(a.words[1])}
	case "expire":
		e := &locktable.Expire{Term: env.termOf(a), Waiters: a.has("waiters")}
		for name := range strings.SplitSeq(a.words[1], ",") {
			e.Lives = append(e.Lives, env.session(name))
		}
		return e
	case "tick":
		return &locktable.Tick{Term: env.termOf(a)}
	case "end-embargo":
		return &locktable.EndEmbargo{Term: env.termOf(a)}
	case "raise-tokens":
		return &locktable.RaiseTokens{Seed: env.number(a.pairs["seed"])}
	case "upgrade":
		return &locktable.Upgrade{Term: env.termOf(a), Version: env.number(a.words[1])}
	case "incarnate":
		return &locktable.Incarnate{
			Incarnation:  idFromName(a.words[1]),
			Seed:         env.number(a.pairs["seed"]),
			Wait:         env.duration(a.pairs["wait"], -1),
			Exact:        a.has("exact"),
			ResetEmbargo: a.has("reset"),
		}
	case "renew":
		return &locktable.RenewLease{
			ID:    idFromName(a.words[1]),
			Name:  a.words[2],
			Token: env.number(a.pairs["token"]),
			TTL:   env.duration(a.pairs["ttl"], 0),
		}
	case "unlease":
		return &locktable.ReleaseLease{
			ID: idFromName(a.words[1]), Name: a.words[2], Token: env.number(a.pairs["token"]),
			After: env.duration(a.pairs["after"], 0),
		}
	case "break":
		return &locktable.Break{
			Name: a.words[1], Token: env.number(a.pairs["token"]), By: a.pairs["by"], Reason: a.pairs["reason"],
			Grace: env.duration(a.pairs["grace"], 0), Now: a.has("now"),
		}
	case "end-broken":
		return &locktable.EndBroken{Term: env.termOf(a), Name: a.words[1], Token: env.number(a.pairs["token"])}
	case "slots":
		return &locktable.SetSlots{Name: a.words[1], Limit: uint32(env.number(a.words[2]))}
	case "pool":
		return &locktable.SetPool{Name: a.words[1], Delete: a.has("delete"), Config: locktable.PoolConfig{
			Count: uint32(env.number(a.pairs["count"])), Settle: env.duration(a.pairs["settle"], 0),
			Items: strings.FieldsFunc(a.pairs["items"], func(r rune) bool { return r == ',' }),
		}}
	case "forget":
		return &locktable.ForgetJob{Name: a.words[1]}
	case "take":
		return &locktable.TakeLease{
			ID: idFromName(a.words[1]), Name: a.words[2], Token: env.number(a.pairs["token"]),
			NewID: idFromName(a.pairs["new"]),
			TTL:   env.duration(a.pairs["ttl"], 0),
		}
	}
	return env.requestCommand(a)
}

func (env *scriptEnv) requestCommand(a args) locktable.Command {
	env.t.Helper()
	req := locktable.Request{
		Session: env.session(a.words[1]),
		Seq:     env.number(a.words[2]),
		Acked:   env.number(a.pairs["acked"]),
	}
	if seen := a.pairs["seen"]; seen != "" {
		for s := range strings.SplitSeq(seen, ",") {
			req.Seen = append(req.Seen, env.number(s))
		}
	}
	switch a.words[0] {
	case "acquire":
		return env.acquire(a, req)
	case "release":
		return &locktable.Release{Request: req, Name: a.words[3], Token: env.number(a.pairs["token"])}
	case "cancel":
		return &locktable.Cancel{Request: req, Name: a.words[3], Target: env.number(a.pairs["target"])}
	case "nominate":
		n := &locktable.Nominate{Request: req, Name: a.words[3], Token: env.number(a.pairs["token"])}
		if len(a.words) > 5 {
			n.Successor, n.Waiter = env.session(a.words[4]).Index, env.number(a.words[5])
		}
		return n
	case "ready":
		return &locktable.Ready{Request: req, Target: env.number(a.pairs["target"])}
	case "value":
		v := &locktable.SetValue{
			Request: req,
			Name:    a.words[3],
			Token:   env.number(a.pairs["token"]),
			Value:   []byte(a.words[4]),
		}
		if l := a.pairs["lease"]; l != "" {
			v.LeaseID = idFromName(l)
		}
		return v
	}
	env.t.Fatalf("unknown command %q", a.words[0])
	return nil
}

func (env *scriptEnv) acquire(a args, req locktable.Request) locktable.Command {
	c := &locktable.Acquire{
		Request:   req,
		Names:     strings.Split(a.words[3], ","),
		Mode:      locktable.Exclusive,
		Wait:      env.duration(a.pairs["wait"], locktable.Forever),
		Owner:     env.number(a.pairs["owner"]),
		Reentrant: a.has("reentrant"),
		Delay:     env.duration(a.pairs["delay"], 0),
		Value:     []byte(a.pairs["value"]),
	}
	if c.Owner == 0 {
		c.Owner = req.Seq
	}
	c.Priority = uint8(env.number(a.pairs["priority"]))
	c.Count = uint32(env.number(a.pairs["count"]))
	c.Parent = env.number(a.pairs["parent"])
	c.MinHold = env.duration(a.pairs["min"], 0)
	if a.has("try") {
		c.Wait = 0
	}
	if a.has("shared") {
		c.Mode = locktable.Shared
	}
	if slots := a.pairs["slots"]; slots != "" {
		c.Mode, c.Limit = locktable.Slot, uint32(env.number(slots))
	}
	if lease := a.pairs["lease"]; lease != "" {
		name, ttl, _ := strings.Cut(lease, ":")
		c.LeaseID, c.LeaseTTL = idFromName(name), env.duration(ttl, 0)
	}
	return c
}

func (env *scriptEnv) seed(a args) string {
	date := func(s string) (d time.Time) {
		if s == "" {
			return d
		}
		d, err := time.Parse("2006-01-02", s)
		if err != nil {
			env.t.Fatal(err)
		}
		return d
	}
	seed, err := locktable.TokenSeed(date(a.pairs["wall"]), date(a.pairs["build"]),
		date(a.pairs["saved"]), env.number(a.pairs["counter"]))
	if err != nil {
		if !errors.Is(err, locktable.ErrWallClock) {
			env.t.Fatal(err)
		}
		return "error: " + err.Error()
	}
	return strconv.FormatUint(seed, 10)
}
