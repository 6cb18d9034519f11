package clientcore_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
)

// TestManyBrokenHolds resends all revocations after later keepalives were confirmed, as a node does
// on a new connection. This must not extend any hold.
func TestManyBrokenHolds(t *testing.T) {
	const holds, ttl, grace = 200, 10 * time.Second, 10 * time.Second
	core, err := clientcore.New(clientcore.Config{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	until := map[uint64]time.Duration{}
	now := time.Duration(0)
	receive := func(msg clientcore.Message) {
		core.Receive(now, 0, msg)
		for _, e := range core.Output() {
			switch e := e.(type) {
			case clientcore.Send:
				if ka, ok := e.Message.(clientcore.KeepAlive); ok {
					defer core.Receive(now, 0,
						clientcore.KeepAliveResponse{Ref: ka.Ref, Number: ka.Number, Code: clientcore.Done})
				}
			case clientcore.Breaking:
				until[e.Token] = e.Until
			}
		}
	}
	core.Connected(now, 0)
	receive(clientcore.OpenResponse{Code: clientcore.Done, Index: 1})
	ref, _ := core.Ref()
	for i := range uint64(holds) {
		if _, err := core.Do(now, clientcore.Op{Kind: clientcore.OpTry}); err != nil {
			t.Fatal(err)
		}
		receive(clientcore.Response{Ref: ref, Seq: i + 1, Code: clientcore.Granted, Token: i + 1})
	}
	revokeAll := func() {
		for i := range uint64(holds) {
			receive(clientcore.Revoked{Ref: ref, Token: i + 1, Pending: true, Grace: grace})
		}
	}
	revokeAll()
	for now < 6*time.Second {
		now += 500 * time.Millisecond
		receive(clientcore.LeaderStatus{})
	}
	revokeAll()
	for token, at := range until {
		if at > grace {
			t.Errorf("hold %d was broken at 0s with a grace period of %v, but lasts until %v", token, grace, at)
			break
		}
	}
	if len(until) != holds {
		t.Errorf("got %d broken holds, want %d", len(until), holds)
	}
}

// TestGraceStartsAtBreak delivers a revocation late. The cluster measures the grace period from the
// time of the break, which the client cannot observe. To be safe, the client must measure it from
// the send time of its last confirmed keepalive.
func TestGraceStartsAtBreak(t *testing.T) {
	const ttl, grace, late = 10 * time.Second, 20 * time.Second, 6 * time.Second
	core, err := clientcore.New(clientcore.Config{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	core.Connected(0, 0)
	core.Receive(0, 0, clientcore.OpenResponse{Code: clientcore.Done, Index: 1})
	ref, _ := core.Ref()
	if _, err := core.Do(0, clientcore.Op{Kind: clientcore.OpTry}); err != nil {
		t.Fatal(err)
	}
	core.Receive(0, 0, clientcore.Response{Ref: ref, Seq: 1, Code: clientcore.Granted, Token: 1})
	core.Output()
	core.Receive(late, 0, clientcore.Revoked{Ref: ref, Token: 1, Pending: true, Grace: grace})
	var deadlines []time.Duration
	for _, e := range core.Output() {
		if b, ok := e.(clientcore.Breaking); ok {
			deadlines = append(deadlines, b.Until)
		}
	}
	if len(deadlines) != 1 || deadlines[0] <= late || deadlines[0] > grace {
		t.Errorf("break at time 0 with a grace period of %v: got deadlines %v, want one within that period",
			grace, deadlines)
	}
}
