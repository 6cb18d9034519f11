package httpapi_test

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// bubbleCluster is a cluster in a synctest bubble, with an HTTP client and a Go client.
type bubbleCluster struct {
	nodes  *testcluster.Cluster
	net    *fakenet.Network
	http   http.Client
	client *client.Client
}

func startBubbleCluster(t *testing.T, options ...func(int, *lockd.Config)) *bubbleCluster {
	t.Helper()
	c := testcluster.StartBubble(t, 3, append(options, testcluster.BubbleHTTP)...)
	dial := c.Net.Host("client").Dial
	b := &bubbleCluster{nodes: c, net: c.Net, http: http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}}}
	var err error
	if b.client, err = client.New(client.Config{Endpoints: c.Endpoints(), Dial: dial}); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *bubbleCluster) close(t *testing.T) {
	b.http.CloseIdleConnections()
	_ = b.client.Close(t.Context())
}

// acquire requests the lock "a" from a node.
func (b *bubbleCluster) acquire(ctx context.Context, node, body string) (l lease, err error) {
	r, err := http.NewRequestWithContext(
		ctx,
		http.MethodPost,
		"http://"+node+":7403/v1/locks/a",
		strings.NewReader(body),
	)
	if err != nil {
		return l, err
	}
	r.Host = "localhost"
	r.Header.Set("Content-Type", "application/json")
	resp, err := b.http.Do(r)
	if err != nil {
		return l, err
	}
	defer func() { _ = resp.Body.Close() }()
	return l, json.NewDecoder(resp.Body).Decode(&l)
}

// TestCanceledDuplicateDoesNotReleaseLease cancels one of two duplicate requests at about the time
// the lock is released. The lease that the other request returns must stay valid.
func TestCanceledDuplicateDoesNotReleaseLease(t *testing.T) {
	tier.System(t)
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			b := startBubbleCluster(t)
			defer b.close(t)
			const body = `{"ttl":"1m","wait":"30s",` + idField + `}`
			held, err := b.client.Lock(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() { _, _ = b.acquire(ctx, "n1", body) }()
			leases := make(chan lease, 1)
			go func() {
				time.Sleep(time.Millisecond)
				l, err := b.acquire(t.Context(), "n2", body)
				if err != nil {
					t.Error(err)
				}
				leases <- l
			}()
			time.Sleep(time.Second)
			time.AfterFunc(time.Duration(rng.Int64N(int64(5*time.Millisecond))), cancel)
			if err := held.Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
			l := <-leases
			time.Sleep(5 * time.Second)
			check, err := b.client.CheckToken(t.Context(), "a", l.Token)
			if err != nil || check.Validity != client.TokenValid {
				t.Errorf("seed %d: lease %+v: CheckToken = %v, %v; want valid", seed, l, check.Validity, err)
			}
		})
	}
}

// TestValidityAllowsForSlowClock checks that the reported validity ends before the lease expires,
// even if the caller measures a long wait with a clock that is 1% slow.
func TestValidityAllowsForSlowClock(t *testing.T) {
	tier.System(t)
	synctest.Test(t, func(t *testing.T) {
		b := startBubbleCluster(t)
		defer b.close(t)
		held, err := b.client.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		const wait, ttl = 10 * time.Minute, 30 * time.Second
		time.AfterFunc(wait, func() { _ = held.Unlock(t.Context()) })
		l, err := b.acquire(t.Context(), "n1", `{"ttl":"30s","wait":"1h"}`)
		valid := time.Duration(l.ValidMillis) * time.Millisecond
		if err != nil || valid < wait || valid*100/99 > wait+ttl {
			t.Errorf("wait %v, TTL %v: got validity %v, error %v; want between wait and 99%% of wait+TTL", wait,
				ttl, valid, err)
		}
	})
}
