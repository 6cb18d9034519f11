package nemesis

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// registerTimeout limits one round trip to the register server.
const registerTimeout = 10 * time.Second

// registerRequest is a read or write of a register. It is sent as one line of JSON.
type registerRequest struct {
	Name         string
	Write        bool
	Value        uint64 // value to write
	Floor, Token uint64 // from the lock that protects the request
}

// registerResponse holds the register's value after a request.
type registerResponse struct {
	Value uint64
	Order uint64 // number of writes to the register so far
	Stale bool   // the request was rejected for a stale token
}

// registerServer stores named counters. It is the resource that the locks protect, and runs in the
// test process. If fenced is true, it checks the token of every request. That includes reads,
// because once a holder has read a value, an earlier holder must no longer be able to write it.
type registerServer struct {
	fenced bool

	mu            sync.Mutex // guards the fields below
	values        map[string]registerResponse
	fences        map[string]uint64 // highest floor of each register
	staleRequests int64
	watcher       chan<- observedRequest // nil unless watch was called
}

// observedRequest is a request that the server has handled.
type observedRequest struct {
	registerRequest
	host  string // client's address
	stale bool   // the request was rejected
}

func newRegisterServer(fenced bool) *registerServer {
	return &registerServer{fenced: fenced, values: map[string]registerResponse{}, fences: map[string]uint64{}}
}

// serve handles connections until the listener is closed.
func (r *registerServer) serve(l net.Listener) {
	var connections sync.WaitGroup
	defer connections.Wait()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		connections.Go(func() { r.serveConn(c) })
	}
}

// serveConn handles requests until the connection is closed, sends invalid JSON or times out.
func (r *registerServer) serveConn(c net.Conn) {
	defer func() { _ = c.Close() }()
	decoder, encoder := json.NewDecoder(bufio.NewReader(c)), json.NewEncoder(c)
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	for {
		_ = c.SetDeadline(time.Now().Add(registerTimeout))
		var req registerRequest
		if err := decoder.Decode(&req); err != nil {
			return
		}
		if err := encoder.Encode(r.handle(host, req)); err != nil {
			return
		}
	}
}

func (r *registerServer) handle(host string, req registerRequest) registerResponse {
	r.mu.Lock()
	defer r.mu.Unlock()
	resp := r.values[req.Name]
	switch {
	case r.fenced && req.Token < r.fences[req.Name]:
		r.staleRequests++
		resp.Stale = true
	case req.Write:
		resp = registerResponse{Value: req.Value, Order: resp.Order + 1}
		r.values[req.Name] = resp
	}
	if !resp.Stale {
		r.fences[req.Name] = max(r.fences[req.Name], cmp.Or(req.Floor, req.Token))
	}
	if r.watcher != nil {
		select {
		case r.watcher <- observedRequest{req, host, resp.Stale}:
		default: // drop the event if the watcher is slow
		}
	}
	return resp
}

// watch returns a channel that receives subsequent requests.
func (r *registerServer) watch() <-chan observedRequest {
	requests := make(chan observedRequest, 256)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watcher = requests
	return requests
}

// stats returns the numbers of accepted writes, lost updates and rejected requests. Every write
// adds one to the value that it read, so the number of lost updates is the number of writes minus
// the sum of the counters.
func (r *registerServer) stats() (writes, lost, stale int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.values {
		writes += int64(v.Order)
		lost += int64(v.Order) - int64(v.Value)
	}
	return writes, lost, r.staleRequests
}

// registerClient is a connection to the register server. It is not safe for concurrent use.
type registerClient struct {
	address string
	conn    net.Conn // nil if not connected
	decoder *json.Decoder
}

// do sends a request without retrying. After an error, the request's outcome is unknown.
func (r *registerClient) do(ctx context.Context, req registerRequest) (registerResponse, error) {
	var resp registerResponse
	err := r.connect(ctx)
	if err == nil {
		err = errors.Join(r.conn.SetDeadline(time.Now().Add(registerTimeout)), json.NewEncoder(r.conn).Encode(req))
	}
	if err == nil {
		err = r.decoder.Decode(&resp)
	}
	if err != nil {
		r.close()
		return resp, fmt.Errorf("register %s: %w", req.Name, err)
	}
	return resp, nil
}

func (r *registerClient) connect(ctx context.Context) error {
	if r.conn != nil {
		return nil
	}
	conn, err := (&net.Dialer{Timeout: registerTimeout}).DialContext(ctx, "tcp", r.address)
	if err != nil {
		return err
	}
	r.conn, r.decoder = conn, json.NewDecoder(bufio.NewReader(conn))
	return nil
}

func (r *registerClient) close() {
	if r.conn != nil {
		_ = r.conn.Close()
		r.conn = nil
	}
}
