package client

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// maxHistoryLag is how long a history query waits for other nodes after the first response.
const maxHistoryLag = 2 * time.Second

// A historyResponse is one node's reply to a history query, or the reason why there is none.
type historyResponse struct {
	reply *wire.HistoryReply
	err   error

	// sentAt is the time to which the times in both the request and the reply are relative. The
	// clocks of the client and the node therefore need not agree.
	sentAt time.Time
}

func (r *historyResponse) isFrom(node uint64) bool { return r.reply != nil && r.reply.Node == node }

// collectHistory sends q to all nodes concurrently and returns their responses in the same order.
// An additional last response comes from the existing connection, which works even if the
// advertised addresses are unreachable. If that response is from the node connectedID, as expected,
// the node receives no second query, and its own element is zero.
func (c *Client) collectHistory(
	ctx context.Context, q *historyQuery, nodes []Node, connectedID uint64,
) []historyResponse {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	name := cmp.Or(q.Name, q.Prefix)
	trace := encodeTrace(ctx)
	relay := impersonate.RelayFromContext(ctx)
	responses := make([]historyResponse, len(nodes)+1)
	var lagTimer *time.Timer
	startLagTimer := sync.OnceFunc(func() { lagTimer = time.AfterFunc(maxHistoryLag, cancel) })
	connectedDone := make(chan struct{})
	var wg sync.WaitGroup
	for i := range responses {
		wg.Go(func() {
			if i == len(nodes) {
				defer close(connectedDone)
			} else if nodes[i].ID == connectedID {
				<-connectedDone
				if responses[len(nodes)].isFrom(connectedID) {
					return
				}
			}
			r := &responses[i]
			request := func(id uint64) wire.Message {
				r.sentAt = time.Now()
				req := q.encode(r.sentAt)
				req.ID, req.Trace = id, trace
				return req
			}
			var m wire.Message
			switch {
			case i == len(nodes):
				m, r.err = c.invoke(ctx, &rpc{op: opHistory, name: name, request: request})
			case relay != nil:
				m, r.err = invokeRelay(ctx, relay, nodes[i].ID, request(1))
			default:
				m, r.err = c.invokeNode(ctx, opHistory, nodes[i].Address, request)
			}
			var ok bool
			r.reply, ok = m.(*wire.HistoryReply)
			if !ok && r.err == nil {
				r.err = unexpectedResponse(m, opHistory, name)
			}
			if ok || i == len(nodes) {
				startLagTimer()
			}
		})
	}
	wg.Wait()
	lagTimer.Stop()
	return responses
}

// invokeRelay sends a request to a node through relay and returns the response.
func invokeRelay(ctx context.Context, relay impersonate.Relay, node uint64, req wire.Message) (wire.Message, error) {
	frame, err := wire.Append(nil, req)
	if err != nil {
		return nil, err
	}
	if frame, err = relay(ctx, node, frame); err != nil {
		return nil, err
	}
	return wire.NewReader(bytes.NewReader(frame), wire.MaxFrameSize).Read()
}
