package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestRetryAfterDisconnectIsIdempotent closes the connection between a request and its response.
// Retries via any node must return the original result, and the lock must be granted only once.
func TestRetryAfterDisconnectIsIdempotent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		ref := cluster.connect(0).openSession(1)
		tokens := map[uint64]bool{}
		const rounds = 100
		for i := range uint64(rounds) {
			name, seq := fmt.Sprintf("a/%d", i), i+1
			first := cluster.connect(int(i % 2))
			request := first.newAcquire(ref, seq, 0, name)
			request.Request.Acked = seq - 1
			first.send(request)
			if i%3 == 0 {
				synctest.Wait() // the response is sent but never read
			}
			if err := first.conn.Close(); err != nil {
				t.Fatal(err)
			}
			var got []uint64
			for node := range 2 {
				c := cluster.connect(node)
				retry := c.newAcquire(ref, seq, 0, name)
				retry.Request.Acked = seq - 1
				got = append(got, c.call(retry, wire.Granted).Token)
				_ = c.conn.Close()
			}
			if got[0] != got[1] || tokens[got[0]] {
				t.Fatalf("%s: retries returned tokens %d (already granted: %v), want the same new token",
					name, got, tokens[got[0]])
			}
			tokens[got[0]] = true
		}
	})
}

// TestRetriesAfterLongDelay retries requests a year later, out of order and with a reused request
// ID. Unacknowledged requests must return their original results, and acknowledged ones must be
// rejected. No request may execute twice, and an expired session must stay expired.
func TestRetriesAfterLongDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(0)
		ref, expiredRef := c.openSession(1), c.openSession(2)
		a := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted).Token
		c.call(c.newRelease(ref, 2, "a", a), wire.OK)
		b := c.call(c.newAcquire(ref, 3, 0, "b"), wire.Granted).Token
		oldToken := c.call(c.newAcquire(expiredRef, 1, 0, "old"), wire.Granted).Token
		cluster.expireSessions(expiredRef)
		cluster.setLeader(-1)
		cluster.net.Reset("n2") // a year of heartbeats on its link would take too long
		time.Sleep(365 * 24 * time.Hour)
		cluster.setLeader(0)

		c = cluster.connect(1)
		for _, seq := range []uint64{3, 1, 2, 2, 1, 3} {
			switch c.lastID = 7; seq { // a request ID may be reused after its response
			case 1:
				if got := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted).Token; got != a {
					t.Errorf("retry of request 1: got token %d, want %d", got, a)
				}
			case 2:
				c.call(c.newRelease(ref, 2, "a", a), wire.OK)
			case 3:
				if got := c.call(c.newAcquire(ref, 3, 0, "b"), wire.Granted).Token; got != b {
					t.Errorf("retry of request 3: got token %d, want %d", got, b)
				}
			}
		}
		other := c.openSession(3)
		c.call(c.newAcquire(other, 1, 0, "b"), wire.Held)
		// The lock was released, and the retries must not have acquired it again.
		token := c.call(c.newAcquire(other, 2, 0, "a"), wire.Granted).Token
		if newest := max(a, b, oldToken); token <= newest {
			t.Errorf("got token %d, want more than %d", token, newest)
		}
		ackRequest := c.newAcquire(ref, 4, 0, "c")
		ackRequest.Request.Acked = 3
		c.call(ackRequest, wire.Granted)
		c.call(c.newAcquire(ref, 1, 0, "a"), wire.StaleSeq)
		c.call(c.newAcquire(expiredRef, 1, 0, "old"), wire.SessionUnknown)
	})
}

// TestPartialFrame checks that an incomplete frame has no effect and blocks no other client, and
// that it is handled once the remainder arrives.
func TestPartialFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		fullFrame, err := wire.Append(nil, c.newAcquire(ref, 1, 0, "half"))
		if err != nil {
			t.Fatal(err)
		}
		for _, offset := range []int{1, 4, 5, len(fullFrame) / 2, len(fullFrame) - 1} {
			closedClient := cluster.connect(0)
			closedClient.sendRaw(fullFrame[:offset])
			if err := closedClient.conn.Close(); err != nil {
				t.Fatal(err)
			}
			slowClient := cluster.connect(0)
			slowClient.sendRaw(fullFrame[:offset])
			time.Sleep(5 * time.Second)
			c.call(c.newAcquire(ref, uint64(100+offset), 0, fmt.Sprint("other/", offset)), wire.Granted)
			cluster.nodes[0].expectFree(t, "half")
			if err := slowClient.conn.Close(); err != nil {
				t.Fatal(err)
			}
		}
		splitClient := cluster.connect(0)
		splitClient.sendRaw(fullFrame[:len(fullFrame)/2])
		time.Sleep(5 * time.Second)
		splitClient.sendRaw(fullFrame[len(fullFrame)/2:])
		if r := expect[*wire.Reply](splitClient); r.Outcome.Code != wire.Granted {
			t.Errorf("frame sent in two parts: got %+v, want Granted", r)
		}
	})
}

// expectFree fails the test if the lock is in use.
func (n *testNode) expectFree(t *testing.T, name string) {
	t.Helper()
	c := n.cluster.connect(n.index)
	c.send(&wire.Get{ID: c.nextID(), Name: name})
	if lock := expect[*wire.LockReply](c); lock.Found {
		t.Errorf("got %+v, want no lock", lock)
	}
}
