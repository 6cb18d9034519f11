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
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// bubbled is a cluster in a synctest bubble, with a client that works beside.
type bubbled struct {
	http   http.Client
	beside *client.Client
}

func startBubble(t *testing.T, options ...func(int, *lockd.Config)) *bubbled {
	t.Helper()
	c := testcluster.StartBubble(t, 3, append(options, testcluster.BubbleHTTP)...)
	dial := c.Net.Host("client").Dial
	b := &bubbled{http: http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}}}
	var err error
	if b.beside, err = client.New(client.Config{Endpoints: c.Endpoints(), Dial: dial}); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *bubbled) end(t *testing.T) {
	b.http.CloseIdleConnections()
	_ = b.beside.Close(t.Context())
}

// acquire asks a node for the lock a.
func (b *bubbled) acquire(ctx context.Context, node, body string) (l lease, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+":7403/v1/locks/a", strings.NewReader(body))
	if err != nil {
		return l, err
	}
	r.Host = "localhost"
	r.Header.Set("Content-Type", "application/json")
	answer, err := b.http.Do(r)
	if err != nil {
		return l, err
	}
	defer func() { _ = answer.Body.Close() }()
	return l, json.NewDecoder(answer.Body).Decode(&l)
}

// TestACopyThatIsGoneTakesNothingBack: the caller of one copy leaves at about the moment in which the lock comes free, and what the other copy is told holds.
func TestACopyThatIsGoneTakesNothingBack(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			b := startBubble(t)
			defer b.end(t)
			const body = `{"ttl":"1m","wait":"30s",` + drawn + `}`
			held, err := b.beside.Lock(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			go func() { _, _ = b.acquire(ctx, "n1", body) }()
			told := make(chan lease, 1)
			go func() {
				time.Sleep(time.Millisecond)
				l, err := b.acquire(t.Context(), "n2", body)
				if err != nil {
					t.Error(err)
				}
				told <- l
			}()
			time.Sleep(time.Second)
			time.AfterFunc(time.Duration(rng.Int64N(int64(5*time.Millisecond))), leave)
			if err := held.Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
			l := <-told
			time.Sleep(5 * time.Second)
			if check, err := b.beside.CheckToken(t.Context(), "a", l.Token); err != nil || check.Validity != client.TokenValid {
				t.Errorf("seed %d: %+v is told, and is %v, %v", seed, l, check.Validity, err)
			}
		})
	}
}

// TestSlowClockOfAWaiter: who counts from before a long wait on a clock that is 1 % slow stops in time.
func TestSlowClockOfAWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubble(t)
		defer b.end(t)
		held, err := b.beside.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		const wait, ttl = 10 * time.Minute, 30 * time.Second
		time.AfterFunc(wait, func() { _ = held.Unlock(t.Context()) })
		l, err := b.acquire(t.Context(), "n1", `{"ttl":"30s","wait":"1h"}`)
		if valid := time.Duration(l.Valid) * time.Millisecond; err != nil || valid < wait || valid*100/99 > wait+ttl {
			t.Errorf("after %v of waiting, a lease of %v is valid for %v, %v", wait, ttl, valid, err)
		}
	})
}
