package rolling

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
)

// startGateway runs a gateway until the test ends.
func startGateway(t *testing.T, endpoints []string) *gateway.Gateway {
	t.Helper()
	g, err := gateway.New(gateway.Options{Client: client.Config{Endpoints: endpoints}})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := g.Run(t.Context()); err != nil {
			t.Errorf("run the gateway: %v", err)
		}
	})
	t.Cleanup(running.Wait)
	return g
}

// putKey creates a key through g and returns its token.
func putKey(t *testing.T, g *gateway.Gateway) (token uint64, err error) {
	t.Helper()
	const name = "gateway/key"
	var last *gateway.Txn
	err = g.Do(t.Context(), &gateway.Caller{Protocol: gateway.Redis}, func(tx *gateway.Txn) error {
		last = tx
		if key, err := tx.Get(name); err != nil || key.Held {
			return err
		}
		return tx.Put(name, []byte("value"), time.Minute)
	})
	if err != nil {
		return 0, err
	}
	return last.Token(name), nil
}

// checkKeysUnsupported checks that a gateway reports the cluster version as the reason why it is
// not ready and cannot put a key.
func checkKeysUnsupported(t *testing.T, g *gateway.Gateway) {
	t.Helper()
	_, putErr := putKey(t, g)
	for operation, err := range map[string]error{"Ready": g.Ready(t.Context()), "put": putErr} {
		if !errors.Is(err, client.ErrUnsupported) || !strings.Contains(err.Error(), "cluster version 6") {
			t.Errorf("%s before the upgrade: got error %v, want ErrUnsupported for cluster version 6", operation, err)
		}
	}
}

// checkKeysWork checks that a gateway that was started before the upgrade serves requests.
func checkKeysWork(t *testing.T, g *gateway.Gateway) {
	t.Helper()
	if token, err := putKey(t, g); token == 0 || err != nil {
		t.Errorf("put: got token %d and error %v, want a token", token, err)
	}
	if err := g.Ready(t.Context()); err != nil {
		t.Errorf("Ready: %v", err)
	}
}
