package acceptance

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// startWatchers starts three watchers that run until ctx ends. Two run on random hosts of the
// workload, and the third runs on w.pinnedHost.
func (w *workload) startWatchers(ctx context.Context, running *sync.WaitGroup) (checks []*watchCheck) {
	r := w.seed.newRand("watchers")
	hosts := []*appHost{oneOf(r, w.hosts...), oneOf(r, w.hosts...), w.pinnedHost}
	for i, h := range hosts {
		a := &actor{workload: w, appHost: h, rand: w.seed.newRand(fmt.Sprint("watcher ", i))}
		watchFuncs := map[string]func(context.Context, *watchCheck){
			"Go watch": a.watch, "HTTP watch": a.watchHTTP, "Observe": a.observe,
		}
		kind := oneOf(r, "Go watch", "Go watch", "Go watch", "HTTP watch", "HTTP watch", "Observe")
		c := &watchCheck{
			oracle: w.oracle, label: fmt.Sprintf("%s %d on %s", kind, i, h.host), name: a.pickName(access.Watch),
			withCurrentState: r.IntN(2) == 0,
		}
		if kind != "Observe" && r.IntN(2) == 0 {
			c.name, c.isPrefix = c.name[:oneOf(r, 0, 2, 2)], true
		}
		delay := randomDuration(r, 2*time.Second)
		running.Go(func() {
			if pause(ctx, delay) {
				watchFuncs[kind](ctx, c)
			}
		})
		checks = append(checks, c)
	}
	w.oracle.mu.Lock()
	defer w.oracle.mu.Unlock()
	w.oracle.watchers = checks
	return checks
}

// handleWatchError checks the error that ended a watch. A watch may end early only because the
// access rules forbid it.
func (a *actor) handleWatchError(ctx context.Context, c *watchCheck, err error) {
	forbidden := errors.Is(err, client.ErrForbidden) && !a.allowed(a.role, access.Watch, c.name)
	if ctx.Err() == nil && !forbidden {
		a.fail("watch error", "", "%s ended: %v", c.label, err)
	}
	c.stop()
}

// watch consumes events from the Go client's Watch. It sometimes stops and resumes after the last
// revision.
func (a *actor) watch(ctx context.Context, c *watchCheck) {
	common := []client.WatchOption{client.OnStart(func() {
		a.requirePermission(a.role, access.Watch, "watch", c.name)
		c.markStarted()
	})}
	if c.isPrefix {
		common = append(common, client.Prefix())
	}
	options := common
	if c.withCurrentState {
		options = append(options, client.Current())
	}
	for syncing := false; ; pause(ctx, randomDuration(a.rand, 500*time.Millisecond)) {
		for e, err := range a.client.Watch(ctx, c.name, options...) {
			if err != nil {
				a.handleWatchError(ctx, c, err)
				return
			}
			a.count("watch event")
			event := watchEvent{e.Kind.String(), e.Name, e.Token, e.Revision, e.Current}
			c.receive(event)
			a.checkEventOrigin(event, e.Identity, e.Origin, operator{e.By, e.ByAccount, e.Reason})
			a.countIf(e.Kind == client.EventResync && e.Reason != "", "watch resync")
			syncing = e.Kind == client.EventResync || syncing && e.Kind != client.EventCurrent
			if !syncing && a.rand.IntN(20) == 0 && a.chance("resume watch") {
				a.count("watch resumed")
				options = append(slices.Clip(common), client.After(e.Revision))
				break
			}
		}
	}
}

// observe follows an election.
func (a *actor) observe(ctx context.Context, c *watchCheck) {
	for leader, err := range a.client.Observe(ctx, c.name) {
		if err != nil {
			a.handleWatchError(ctx, c, err)
			return
		}
		a.requirePermission(a.role, access.Watch, "observe", c.name)
		a.countIf(leader.Token != 0, "leader observed")
		a.trace("%s: leader of %s is token %d", c.label, c.name, leader.Token)
		c.recordLeader(leader.Token)
	}
}

// watchHTTP follows the event stream as a standard EventSource does.
func (a *actor) watchHTTP(ctx context.Context, c *watchCheck) {
	query := url.Values{"name": {c.name}}
	if c.isPrefix {
		query = url.Values{"prefix": {c.name}}
	}
	if c.withCurrentState {
		query.Set("current", "true")
	}
	for lastID := ""; ctx.Err() == nil; pause(ctx, randomDuration(a.rand, 500*time.Millisecond)) {
		header := http.Header{}
		if lastID != "" {
			header.Set("Last-Event-ID", lastID)
		}
		resp, err := a.send(ctx, http.MethodGet, "/v1/watch?"+query.Encode(), nil, header)
		if errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrInvalid) {
			a.handleWatchError(ctx, c, err)
			return
		}
		if err == nil {
			a.requirePermission(a.role, access.Watch, "HTTP watch", c.name)
			a.countIf(lastID != "", "HTTP watch resumed")
			a.trace("%s connects with Last-Event-ID %q", c.label, lastID)
			lastID = a.readStream(bufio.NewReader(resp.Body), c, lastID)
			_ = resp.Body.Close()
		}
	}
}

// readStream reads server-sent events until the stream fails or the actor drops it at random. It
// returns the last event ID.
func (a *actor) readStream(stream *bufio.Reader, c *watchCheck, lastID string) string {
	fields := map[string]string{}
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			return lastID
		}
		if line != "\n" {
			field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
			fields[field] = strings.TrimPrefix(value, " ")
			continue
		}
		c.markStarted()
		if id, ok := fields["id"]; ok {
			lastID = id
		}
		if fields["data"] != "" && fields["event"] == "" {
			a.receiveJSON(c, fields["data"])
		}
		clear(fields)
		if a.rand.IntN(10) == 0 && a.chance("drop event stream") {
			return lastID
		}
	}
}

func (a *actor) receiveJSON(c *watchCheck, data string) {
	var e struct {
		httpOrigin
		Event, Name, Revision string
		Identity, By, Reason  string
		ByAccount             string `json:"by_account"`
		Token                 uint64
		Current               bool
	}
	err := json.Unmarshal([]byte(data), &e)
	revision, parseErr := client.ParseRevision(e.Revision)
	if err = errors.Join(err, parseErr); err != nil {
		a.fail("watch error", "", "%s received %s: %v", c.label, data, err)
	}
	a.count("HTTP watch event")
	event := watchEvent{e.Event, e.Name, e.Token, revision, e.Current}
	c.receive(event)
	a.checkEventOrigin(event, e.Identity, client.Origin(e.httpOrigin), operator{e.By, e.ByAccount, e.Reason})
}
