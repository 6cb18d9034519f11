package gateway_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func start(t *testing.T, opts gateway.Options) *gateway.Gateway {
	t.Helper()
	g, err := gateway.New(opts)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = g.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	return g
}

func clientConfig(c *testcluster.Cluster) client.Config {
	return client.Config{Endpoints: c.Endpoints(), Dial: c.Net.Host("gateway").Dial}
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// A user sends requests through one gateway.
type user struct {
	t       *testing.T
	gateway *gateway.Gateway
	caller  gateway.Caller
}

func newUser(t *testing.T, c *testcluster.Cluster, credential string) *user {
	t.Helper()
	g := start(t, gateway.Options{Client: clientConfig(c)})
	return &user{t, g, gateway.Caller{Protocol: gateway.Redis, Credential: credential, Identity: "worker", Host: "web"}}
}

func (u *user) do(f func(tx *gateway.Txn) error) error {
	return u.gateway.Do(u.t.Context(), &u.caller, f)
}

func (u *user) must(f func(tx *gateway.Txn) error) {
	u.t.Helper()
	if err := u.do(f); err != nil {
		u.t.Fatal(err)
	}
}

func (u *user) get(name string) (key gateway.Key, ttl time.Duration) {
	u.t.Helper()
	u.must(func(tx *gateway.Txn) (err error) {
		if key, err = tx.Get(name); err == nil {
			ttl, err = tx.TTL(name)
		}
		return err
	})
	return key, ttl
}

func put(name, value string) func(*gateway.Txn) error {
	return func(tx *gateway.Txn) error { return tx.Put(name, []byte(value), time.Hour) }
}

func setTTL(name string, ttl time.Duration) func(*gateway.Txn) error {
	return func(tx *gateway.Txn) error { return tx.SetTTL(name, ttl) }
}

func remove(name string) func(*gateway.Txn) error {
	return func(tx *gateway.Txn) error { return tx.Delete(name) }
}

func inCluster(t *testing.T, f func(t *testing.T, c *testcluster.Cluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		f(t, c)
	})
}

func TestKeyIsSharedByGateways(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		a, b := newUser(t, c, ""), newUser(t, c, "")
		var last *gateway.Txn
		a.must(func(tx *gateway.Txn) error { last = tx; return tx.Put("x", []byte("v"), gateway.Forever) })
		key, ttl := b.get("x")
		if string(key.Value) != "v" || key.Token != last.Token("x") || key.Holder != "worker" ||
			ttl != gateway.Forever {
			t.Fatalf("got %+v with TTL %v, want value v and token %d without expiry", key, ttl, last.Token("x"))
		}
		for _, want := range []time.Duration{time.Minute, time.Hour, 100 * time.Millisecond} {
			b.must(setTTL("x", want))
			if got, ttl := a.get("x"); got.Token != key.Token || ttl > want || ttl < want/2 {
				t.Errorf("after SetTTL(%v): token %d and TTL %v, want token %d", want, got.Token, ttl, key.Token)
			}
		}
		advance(200 * time.Millisecond)
		if key, _ := a.get("x"); key.Held {
			t.Errorf("got %+v after the TTL, want a free lock", key)
		}
	})
}

func TestOutdatedGuessIsNeverReturned(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		a, b := newUser(t, c, ""), newUser(t, c, "")
		errStale := errors.New("saw the old value")
		for i, onOld := range []func(*gateway.Txn) error{
			func(*gateway.Txn) error { return nil }, func(*gateway.Txn) error { return errStale }, remove("x"),
		} {
			a.must(put("x", "old"))
			b.must(put("x", "new"))
			var seen string
			err := a.do(func(tx *gateway.Txn) error {
				key, err := tx.Get("x")
				if seen = string(key.Value); seen == "old" {
					return onOld(tx)
				}
				return err
			})
			if key, _ := b.get("x"); err != nil || seen != "new" || !key.Held {
				t.Errorf("case %d: saw %q, error %v, held %v; want the new key", i, seen, err, key.Held)
			}
		}
	})
}

func TestReadsAreRetriedAfterAConcurrentWrite(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		reader, writer := newUser(t, c, ""), newUser(t, c, "")
		putBoth := func(value string) {
			writer.must(func(tx *gateway.Txn) error { return errors.Join(put("a", value)(tx), put("b", value)(tx)) })
		}
		putBoth("old")
		var a, b gateway.Key
		reader.must(func(tx *gateway.Txn) (err error) {
			if a, err = tx.Get("a"); err != nil {
				return err
			}
			if string(a.Value) == "old" {
				putBoth("new")
			}
			b, err = tx.Get("b")
			return err
		})
		if string(a.Value) != "new" || string(b.Value) != "new" {
			t.Errorf("read a = %q and b = %q, want the new value of both", a.Value, b.Value)
		}
	})
}

// Writers move a unit between two counters, and readers must always see the same sum.
func TestTransactionsAreSerializable(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		const writers, moves = 4, 10
		read := func(tx *gateway.Txn, name string) int {
			key, _ := tx.Get(name) // a failed read ends the transaction
			n, _ := strconv.Atoi(string(key.Value))
			return n
		}
		var wg sync.WaitGroup
		for range writers {
			u := newUser(t, c, "")
			wg.Go(func() {
				for range moves {
					var sum int
					err := errors.Join(u.do(func(tx *gateway.Txn) error {
						return errors.Join(put("a", strconv.Itoa(read(tx, "a")+1))(tx),
							put("b", strconv.Itoa(read(tx, "b")-1))(tx))
					}), u.do(func(tx *gateway.Txn) error { sum = read(tx, "a") + read(tx, "b"); return nil }))
					if err != nil || sum != 0 {
						t.Errorf("sum %d, error %v; want 0", sum, err)
					}
				}
			})
		}
		wg.Wait()
		if key, _ := newUser(t, c, "").get("a"); string(key.Value) != strconv.Itoa(writers*moves) {
			t.Errorf("counter = %s, want %d", key.Value, writers*moves)
		}
	})
}

func TestForeignHoldsAreNotChanged(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		u, other := newUser(t, c, ""), newUser(t, c, "")
		native, err := client.New(clientConfig(c))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = native.Close(t.Context()) }()
		other.caller.Protocol = gateway.Kubernetes
		other.must(put("kubernetes", "v"))
		_, lockErr := native.Lock(t.Context(), "lock")
		_, leaseErr := native.TryLease(t.Context(), "lease", time.Hour)
		if err := errors.Join(lockErr, leaseErr, native.SetSlots(t.Context(), "semaphore", 2)); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"kubernetes", "lock", "lease", "semaphore"} {
			for _, f := range []func(*gateway.Txn) error{put(name, "v"), setTTL(name, time.Hour), remove(name)} {
				if err := u.do(f); !errors.Is(err, gateway.ErrForeign) {
					t.Errorf("change of %s: got %v, want ErrForeign", name, err)
				}
			}
			if key, _ := u.get(name); !key.Held || !key.Foreign || key.Value != nil {
				t.Errorf("%s: got %+v, want a foreign hold", name, key)
			}
		}
		if _, err := native.TryLock(t.Context(), "kubernetes"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock of a key: got %v, want ErrNotAcquired", err)
		}
	})
}

func TestRequestsSurviveAnUnresponsiveNode(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		u := newUser(t, c, "")
		for i := range 3 {
			u.must(put("x", "v"))
			u.get("x")
			c.Net.Cut("gateway", c.Name(i))
			u.get("x")
			u.must(remove("x"))
			c.Net.Heal("gateway", c.Name(i))
			advance(10 * time.Second)
		}
	})
}

func TestErrorFromInconsistentReadsIsNotReturned(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		u, other := newUser(t, c, ""), newUser(t, c, "")
		other.must(put("a", "v"))
		u.must(func(tx *gateway.Txn) error {
			a, _ := tx.Get("a") // a failed read ends the transaction
			if a.Held {
				other.must(func(tx *gateway.Txn) error { return errors.Join(tx.Delete("a"), put("b", "v")(tx)) })
			}
			if b, _ := tx.Get("b"); a.Held && b.Held {
				return errors.New("saw both keys, which never existed together")
			}
			return nil
		})
	})
}

func TestTTLsAreReadFromOneState(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		var a, b time.Duration
		var once sync.Once
		p.a.caller.Protocol, p.b.caller.Protocol = gateway.Kubernetes, gateway.Kubernetes // no guesses
		p.b.must(func(tx *gateway.Txn) error { return errors.Join(put("x", "v")(tx), put("y", "v")(tx)) })
		advance(time.Millisecond)
		shorten := func(tx *gateway.Txn) error {
			return errors.Join(tx.SetTTL("x", time.Minute), tx.SetTTL("y", time.Minute))
		}
		p.a.must(func(tx *gateway.Txn) error {
			_, _ = tx.Get("x") // a failed read ends the transaction
			once.Do(func() { p.b.must(shorten) })
			b, _ = tx.TTL("y")
			a, _ = tx.TTL("x")
			return nil
		})
		if a != b {
			t.Errorf("read the TTLs %v and %v, which never existed together", a, b)
		}
	})
}
