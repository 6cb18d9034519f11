package reads

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

var (
	yearStart = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	yearEnd   = yearStart.AddDate(1, 0, 0)
)

const yearTTL = 15 * time.Second

// A year is a cluster in virtual time, reduced to its lock table and the options that a node adds.
type year struct {
	t      *testing.T
	rand   *rand.Rand
	now    time.Time
	events []yearEvent // the next one last
	seen   map[string]int

	table       *locktable.Table
	index, term uint64
	clock       time.Duration // stands still during an outage
	downUntil   time.Time

	jobs  []*yearJob
	hosts map[uint64]*yearHost // those that wait or run, by the index of their session
}

type yearEvent struct {
	at time.Time
	do func()
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

func (y *year) at(at time.Time, do func()) {
	i := sort.Search(len(y.events), func(i int) bool { return !y.events[i].at.After(at) })
	y.events = slices.Insert(y.events, i, yearEvent{at, do})
}

func (y *year) after(d time.Duration, do func()) { y.at(y.now.Add(d), do) }

// whenUp calls do now, or soon after the current outage.
func (y *year) whenUp(do func()) {
	if y.now.Before(y.downUntil) {
		y.at(y.downUntil.Add(y.within(0, 3*time.Second)), func() { y.whenUp(do) })
	} else {
		do()
	}
}

func (y *year) run() {
	for _, job := range y.jobs {
		for _, p := range job.periods {
			if p.start.After(yearStart) && y.chance(0.1) {
				y.at(p.start.Add(y.within(-time.Minute, 5*time.Minute)), y.loseLeader)
			}
		}
	}
	y.keepScraping()
	for y.now.Before(yearEnd) {
		next, up := y.events[len(y.events)-1], later(y.now, y.downUntil)
		work := y.table.Work()
		tickAt := up.Add(max(work.Next-y.clock, 0))
		if work.Left {
			tickAt = up
		}
		if (work.Left || work.Pending) && !tickAt.After(next.at) {
			next = yearEvent{tickAt, func() { y.apply(&locktable.Tick{Term: y.term}) }}
		} else {
			y.events = y.events[:len(y.events)-1]
		}
		y.clock += max(next.at.Sub(up), 0)
		y.now = later(y.now, next.at)
		next.do()
	}
}

// keepScraping samples the alerts far less often than Prometheus does, to save time.
func (y *year) keepScraping() {
	y.scrape()
	y.after(30*time.Minute, func() { y.whenUp(y.keepScraping) })
}

func (y *year) scrape() {
	for _, job := range y.jobs {
		for d := range y.table.JobsFrom(job.name) {
			if d.Name == job.name {
				job.checkAlerts(&d)
			}
			break
		}
	}
}

// loseLeader stops the cluster for an election or an outage. The next leader loads the stored records.
func (y *year) loseLeader() {
	if y.now.After(y.downUntil) {
		y.scrape() // An alert between two outages could otherwise fall between two samples.
	}
	length, kind := time.Second, "leader change"
	if y.chance(0.5) {
		length, kind = y.within(time.Minute, 30*time.Hour)>>y.rand.IntN(8), "outage"
	}
	y.seen[kind]++
	y.downUntil = later(y.downUntil, y.now.Add(length))
	y.term++
	all := y.table.All()
	loader, err := locktable.NewLoader(all.Index, all.Term, all.Meta)
	for i := 0; err == nil && i < len(all.Records); i++ {
		err = loader.Add(all.Records[i])
	}
	if err == nil {
		y.table, err = loader.Done(all.Hash, all.Count)
	}
	if err != nil {
		y.t.Fatal(err)
	}
	if length > yearTTL {
		for _, index := range slices.Sorted(maps.Keys(y.hosts)) {
			y.hosts[index].loseSession()
		}
	}
}

func (y *year) apply(cmd locktable.Command) locktable.Reply {
	y.index++
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, y.clock)
	applied, err := y.table.Apply(y.index, y.term, data)
	if err != nil || applied.Reply.Code == locktable.Invalid {
		y.t.Fatalf("%+v: got %v and the error %v", cmd, applied.Reply.Code, err)
	}
	// A host must see a grant before the other events of this instant, which the table applies later.
	for _, e := range slices.Backward(applied.Effects) {
		if h := y.hosts[e.Session.Index]; e.Kind == locktable.WaitEnded && h != nil {
			y.events = append(y.events, yearEvent{y.now, func() { h.handle(e.Session, e.Reply) }})
		}
	}
	return applied.Reply
}

// send passes a client's request through a node whose clock differs by nodeSkew.
func (y *year) send(cmd locktable.Command, o locktypes.Options, nodeSkew time.Duration) locktable.Reply {
	res := request.SetOptions(cmd, slices.Collect(o.All), y.now.Add(nodeSkew), locktable.MaxVersion, nil)
	if res != nil {
		y.t.Fatal(res.Text)
	}
	return y.apply(cmd)
}

func (y *year) open() (s session.Ref) {
	binary.BigEndian.PutUint64(s.ID[:], y.index)
	s.Index = y.apply(&locktable.Open{ID: s.ID, TTL: yearTTL}).Index
	return s
}

func (y *year) expire(s session.Ref) {
	y.whenUp(func() {
		y.after(yearTTL, func() {
			y.whenUp(func() { y.apply(&locktable.Expire{Term: y.term, Lives: []session.Ref{s}}) })
		})
	})
}

func (y *year) release(s session.Ref, name string, token uint64, outcome locktypes.Outcome) {
	release := &locktable.Release{Session: s, Seq: 2, Name: name, Token: token}
	y.send(release, locktypes.Options{Result: locktable.Result{Outcome: outcome}}, 0)
	y.apply(&locktable.Close{Session: s})
}

func (job *yearJob) newAcquire(s session.Ref, wait time.Duration) *locktable.Acquire {
	request := locktable.Request{Session: s, Seq: 1}
	return &locktable.Acquire{Request: request, Names: []string{job.name}, Mode: locktable.Exclusive, Wait: wait}
}

func (job *yearJob) doOtherWork() {
	job.whenUp(func() {
		s := job.open()
		if r := job.apply(job.newAcquire(s, 0)); r.Code == locktable.Granted {
			job.seen["other work"]++
			release := func() { job.release(s, job.name, r.Token, locktypes.Succeeded) }
			job.after(time.Minute, func() { job.whenUp(release) })
		}
	})
}

// A yearHost is one call of a job.
type yearHost struct {
	job       *yearJob
	period    *yearPeriod
	startedAt time.Time // on the host's clock
	nodeSkew  time.Duration
	session   session.Ref // zero without one
	isRunning bool
}

func (h *yearHost) options() locktypes.Options {
	return locktypes.Options{Every: h.job.schedule, Attempts: h.job.attempts, StartedAt: request.UnixMilli(h.startedAt)}
}

func (h *yearHost) request() {
	y := h.job
	y.whenUp(func() {
		h.session, h.period.hasRequest = y.open(), true
		y.hosts[h.session.Index] = h
		h.handle(h.session, y.send(y.newAcquire(h.session, locktable.Forever), h.options(), h.nodeSkew))
	})
}

func (h *yearHost) leave() (s session.Ref) {
	s, h.session = h.session, session.Ref{}
	delete(h.job.hosts, s.Index)
	return s
}

// loseSession stops the run, or repeats the request.
func (h *yearHost) loseSession() {
	h.job.expire(h.leave())
	if h.period.isDisturbed = true; !h.isRunning {
		h.request()
	}
}

func (h *yearHost) handle(s session.Ref, r locktable.Reply) {
	y, p := h.job, h.period
	switch {
	case s != h.session || r.Code == locktable.Queued:
		return
	case r.Code == locktable.Granted:
		h.run(r.Token)
		return
	case r.Code != locktable.Skipped:
		p.isDisturbed = true
	case !p.isRecorded:
		y.t.Fatalf("%s at %v: a host has skipped the period of %v, which has no success", y.name, y.now, p.start)
	}
	y.seen[r.Code.String()]++
	s = h.leave()
	y.whenUp(func() { y.apply(&locktable.Close{Session: s}) })
}

func (h *yearHost) run(token uint64) {
	y, p, s := h.job, h.period, h.session
	h.isRunning = true
	switch p.runs++; {
	case p.isRecorded || (p.completions > 0 && !p.mayRepeat):
		y.t.Fatalf("%s at %v: the period of %v runs again after its success", y.name, y.now, p.start)
	case y.attempts != 0 && p.runs > int(y.attempts):
		y.t.Fatalf("%s at %v: the period of %v has %d runs", y.name, y.now, p.start, p.runs)
	case y.now.Sub(p.failedAt) < 10*time.Second:
		y.t.Fatalf("%s at %v: the retry follows the failure without a delay", y.name, y.now)
	case p.runs > 1:
		y.seen["retry"]++
	}
	fate := []string{"failure", "failure", "failure", "crash", "crash after the work", "partition", "hang"}
	took, ending := y.within(time.Second, 3*time.Minute), "success"
	if y.chance(0.35) {
		ending = fate[y.rand.IntN(len(fate))]
	}
	if ending == "hang" {
		took = y.within(time.Hour, 40*time.Hour)
	}
	y.after(took, func() {
		if h.session == s {
			y.seen[ending]++
			h.end(h.leave(), token, ending)
		}
	})
}

func (h *yearHost) end(s session.Ref, token uint64, ending string) {
	y, p := h.job, h.period
	p.isDisturbed = p.isDisturbed || ending != "success"
	switch ending {
	case "failure", "hang":
		y.whenUp(func() {
			p.failedAt = y.now
			y.release(s, y.name, token, locktypes.Failed)
		})
	case "crash":
		y.expire(s)
	case "crash after the work":
		p.completions, p.mayRepeat = p.completions+1, true
		y.expire(s)
	case "partition": // A report that precedes the expiry and the retry delay must prevent a repeat.
		delay := y.within(0, time.Minute)
		p.completions, p.mayRepeat = p.completions+1, p.mayRepeat || delay > yearTTL+5*time.Second
		y.expire(s)
		y.after(delay, func() { y.whenUp(func() { h.report(token) }) })
	default:
		p.completions++
		y.whenUp(func() {
			p.isRecorded, p.recordedAt = true, y.now
			y.release(s, y.name, token, locktypes.Succeeded)
		})
	}
}

func (h *yearHost) report(token uint64) {
	y, o := h.job, h.options()
	o.Completed = token
	s := y.open()
	if y.send(y.newAcquire(s, 0), o, h.nodeSkew).Code == locktable.Skipped {
		h.period.isRecorded = true
		y.seen["late report"]++
	}
	y.apply(&locktable.Close{Session: s})
}
