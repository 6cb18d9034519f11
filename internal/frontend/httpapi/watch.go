package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// heartbeatInterval is the interval between comment lines in an event stream. They keep proxies
// from closing the connection, and detect callers that have disconnected.
const heartbeatInterval = 15 * time.Second

// maxBufferedEvents limits the events that a watch receives ahead of its stream. Such events share
// a write.
const maxBufferedEvents = 64

// currentFlag is the parameter "current". Unlike other booleans, it is true if it is empty.
type currentFlag bool

// UnmarshalText implements encoding.TextUnmarshaler.
func (f *currentFlag) UnmarshalText(text []byte) error {
	value, err := textvalue.ParseBool(cmp.Or(string(text), "true"))
	*f = currentFlag(value)
	return err
}

// watchParams returns the lock name or prefix and the watch options of a request.
func (req *request) watchParams() (name string, options []client.WatchOption, err error) {
	var params struct {
		Prefix  *string     `json:"prefix"`
		Name    *string     `json:"name"`
		After   string      `json:"after"`
		Current currentFlag `json:"current"`
	}
	if err := req.decode(&params); err != nil {
		return "", nil, err
	}
	switch {
	case params.Name != nil && params.Prefix != nil:
		return "", nil, invalidRequest("prefix and name are mutually exclusive")
	case params.Name != nil:
		name = *params.Name
	case params.Prefix != nil:
		name = *params.Prefix
	}
	if params.Name == nil {
		options = append(options, client.Prefix())
	}
	// An EventSource reconnects to its original URL, so the Last-Event-ID header overrides the
	// query parameters "after" and "current".
	after := req.httpReq.Header.Get("Last-Event-ID")
	if after == "" {
		after = params.After
		if params.Current {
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
	return name, options, nil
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
	events := make(chan watchItem, maxBufferedEvents)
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
		return err == nil && (len(events) > 0 || rc.Flush() == nil)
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
