package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// heartbeatInterval is the interval between comment lines in an event stream. They keep proxies
// from closing the connection, and detect callers that have disconnected.
const heartbeatInterval = 15 * time.Second

// watchParams returns the lock name or prefix and the watch options of a request.
func (req *request) watchParams() (name string, options []client.WatchOption, err error) {
	p := req.query("prefix", "name", "after", "current")
	if p.err != nil {
		return "", nil, p.err
	}
	current, err := httpinput.Flag(p.Values, "current")
	if err != nil { // 0.2.0 treats every value as true
		httpinput.Warn(req.w, "the value of current is not a boolean and was treated as true")
		current = true
	}
	if p.Has("prefix") && p.Has("name") {
		return "", nil, invalidRequest("prefix and name are mutually exclusive")
	}
	if !p.Has("name") {
		options = append(options, client.Prefix())
	}
	// An EventSource reconnects to its original URL, so the Last-Event-ID header overrides the
	// query parameters "after" and "current".
	after := req.httpReq.Header.Get("Last-Event-ID")
	if after == "" {
		after = p.Get("after")
		if current {
			options = append(options, client.Current())
		}
	}
	if after != "" {
		r, err := client.ParseRevision(after)
		if err != nil {
			return "", nil, err
		}
		options = append(options, client.After(r))
	}
	return p.Get("name") + p.Get("prefix"), options, nil
}

// watch streams lock events as server-sent events. It responds once the watch has started, so a
// caller that reads a lock afterward misses no change to it.
func (a *API) watch(req *request) (*response, error) {
	name, options, err := req.watchParams()
	if err != nil {
		return nil, err
	}
	if !a.watchLimiter.tryAcquire(req.client) {
		return nil, overloadedError(
			fmt.Sprintf("too many watches on this node (maximum %d, half of that per caller)", MaxWatches),
		)
	}
	defer a.watchLimiter.release(req.client)
	ctx, cancel := context.WithCancel(req.traceCtx)
	events := make(chan watchItem)
	go func() {
		defer close(events)
		req.runWatch(ctx, name, options, events)
	}()
	defer func() {
		cancel()
		for range events { // wait for runWatch to return
		}
	}()
	select {
	case first, ok := <-events:
		if !ok { // ctx is done, so runWatch may have dropped the error
			return nil, client.ErrClosed
		}
		if first.err != nil {
			return nil, first.err
		}
		// The in-process client cannot fail over, so the caller has to.
		stale := make(chan error, 1)
		var wg sync.WaitGroup
		wg.Go(func() { stale <- a.opts.AwaitStale(ctx) })
		req.stream(ctx, first.event.Revision, events, stale)
		cancel()
		wg.Wait()
		return &response{written: true}, nil
	case <-time.After(requestTimeout):
		return nil, client.ErrUnavailable
	}
}

// runWatch sends the start revision of a watch to events, followed by everything that the watch
// yields.
func (req *request) runWatch(ctx context.Context, name string, options []client.WatchOption, events chan<- watchItem) {
	send := func(item watchItem) (ok bool) {
		select {
		case events <- item:
			return true
		case <-ctx.Done():
			return false
		}
	}
	options = append(options, client.OnStartRevision(func(r client.Revision) {
		send(watchItem{event: client.Event{Revision: r}})
	}))
	for e, err := range req.client.Watch(ctx, name, options...) {
		if !send(watchItem{e, err}) {
			return
		}
	}
}

// watchItem is an event or an error of a watch. The first event contains only the start revision.
type watchItem struct {
	event client.Event
	err   error
}

// stream writes events until the watch ends or the caller disconnects. The first message of the
// stream has an ID and no data, so a browser dispatches no event for it. Its purpose is to give an
// EventSource a revision from which to resume if the connection fails before the first event.
func (req *request) stream(ctx context.Context, start client.Revision, events <-chan watchItem, stale <-chan error) {
	rc := http.NewResponseController(req.w)
	send := func(format string, args ...any) bool {
		_ = rc.SetWriteDeadline(time.Now().Add(requestTimeout))
		_, err := fmt.Fprintf(req.w, format, args...)
		return err == nil && rc.Flush() == nil
	}
	fail := func(err error) {
		if ctx.Err() == nil { // cancellation is not a failure of the watch
			send("event: problem\ndata: %s\n", encodeJSON(toProblem(err).withDefaults(), ""))
		}
	}
	req.w.Header().Set("Content-Type", "text/event-stream")
	// A proxy that buffers or compresses the stream would delay the events.
	req.w.Header().Set("X-Accel-Buffering", "no")
	req.w.Header().Set("Cache-Control", "no-store, no-transform")
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for open := send(": lockd\nid: %s\n\n", start); open; {
		select {
		case item, ok := <-events:
			if !ok || ctx.Err() != nil {
				return
			}
			if item.err != nil {
				fail(item.err)
				return
			}
			open = send("id: %s\ndata: %s\n", item.event.Revision, encodeJSON(apitypes.NewEvent(item.event), ""))
		case err := <-stale:
			fail(unavailableError(err))
			return
		case <-heartbeat.C:
			open = send(":\n\n")
		case <-ctx.Done():
			return
		}
	}
}
