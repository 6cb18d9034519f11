package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const commentEvery = 15 * time.Second // so that proxies keep the connection, and a caller who is gone is noticed

// watched returns the lock name or prefix and the watch options of a request.
func (q *request) watched() (name string, options []client.WatchOption, err error) {
	p := q.parameters("prefix", "name", "after", "current")
	if p.err != nil {
		return "", nil, p.err
	}
	if p.Has("prefix") && p.Has("name") {
		return "", nil, invalid("prefix and name exclude each other")
	}
	if !p.Has("name") {
		options = append(options, client.Prefix())
	}
	// An EventSource reconnects to its original URL, so Last-Event-ID overrides after and current.
	after := q.r.Header.Get("Last-Event-ID")
	if after == "" {
		after = p.Get("after")
		if p.Has("current") {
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
func (a *API) watch(q *request) (*answer, error) {
	name, options, err := q.watched()
	if err != nil {
		return nil, err
	}
	if !a.watches.enter(q.gateway) {
		return nil, overloaded(fmt.Sprintf("%d requests may watch locks over this node, half of them yours", WatchesMost))
	}
	defer a.watches.leave(q.gateway)
	ctx, cancel := context.WithCancel(q.traced)
	events := make(chan watchItem)
	go func() {
		defer close(events)
		q.follow(ctx, name, options, events)
	}()
	defer func() {
		cancel()
		for range events { // until the watch has ended
		}
	}()
	select {
	case begun, ok := <-events:
		if !ok { // ctx has ended, so follow may have dropped the error
			return nil, client.ErrClosed
		}
		if begun.err != nil {
			return nil, begun.err
		}
		q.stream(ctx, begun.event.Revision, events)
		return &answer{done: true}, nil
	case <-time.After(answerMost):
		return nil, client.ErrUnavailable
	}
}

// follow sends the start revision of a watch to events, and then everything that the watch yields.
func (q *request) follow(ctx context.Context, name string, options []client.WatchOption, events chan<- watchItem) {
	send := func(t watchItem) (taken bool) {
		select {
		case events <- t:
			return true
		case <-ctx.Done():
			return false
		}
	}
	options = append(options, client.OnStartRevision(func(r client.Revision) {
		send(watchItem{event: client.Event{Revision: r}})
	}))
	for e, err := range q.gateway.Watch(ctx, name, options...) {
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

// stream writes events until the watch ends or the caller disconnects. The first block has an ID
// and no data: it dispatches no event, but lets an EventSource resume before it has received one.
func (q *request) stream(ctx context.Context, start client.Revision, events <-chan watchItem) {
	control := http.NewResponseController(q.w)
	send := func(format string, args ...any) bool {
		_ = control.SetWriteDeadline(time.Now().Add(answerMost))
		_, err := fmt.Fprintf(q.w, format, args...)
		return err == nil && control.Flush() == nil
	}
	q.w.Header().Set("Content-Type", "text/event-stream")
	comment := time.NewTicker(commentEvery)
	defer comment.Stop()
	for open := send(": lockd\nid: %s\n\n", start); open; {
		select {
		case t, more := <-events:
			if !more || ctx.Err() != nil { // cancellation is not a failure of the watch
				return
			}
			if t.err != nil {
				send("event: problem\ndata: %s\n", encoded(problemOf(t.err).full(), ""))
				return
			}
			open = send("id: %s\ndata: %s\n", t.event.Revision, encoded(apitypes.EventOf(t.event), ""))
		case <-comment.C:
			open = send(":\n\n")
		case <-ctx.Done():
			return
		}
	}
}
