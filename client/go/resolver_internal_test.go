package client

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// resolvingClient returns a client whose lookups call lookup. The last byte of an address selects
// its behavior: 1 is a node, 2 drops packets, 3 accepts without a response, 4 refuses, and 5 rejects
// the credential.
func resolvingClient(t *testing.T, lookup func(context.Context, string) ([]string, error)) *Client {
	t.Helper()
	c, err := New(Config{Endpoints: []string{"lockd.test:7400"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.WithoutCancel(t.Context())) })
	c.dir.resolver.lookup = lookup
	c.dir.dial = func(ctx context.Context, address string) (net.Conn, error) {
		var response wire.Message
		switch strings.TrimSuffix(strings.TrimPrefix(address, "127.0.0."), ":7400") {
		case "1":
			response = &wire.Welcome{Version: wire.MaxVersion, Cluster: wire.ID{1}, Node: 1, Leader: 1}
		case "2":
			<-ctx.Done()
			return nil, ctx.Err()
		case "4":
			return nil, errors.New("connection refused")
		case "5":
			response = &wire.Goodbye{Code: wire.Unauthenticated}
		}
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		if response != nil {
			frame, _ := wire.Append(nil, response)
			go func() { _, _ = far.Write(frame) }()
		}
		return near, nil
	}
	return c
}

func connectWithin(t *testing.T, c *Client, timeout time.Duration) error {
	t.Helper()
	l, err := c.dir.tryConnect(t.Context(), "lockd.test:7400", timeout)
	if err == nil {
		l.close()
	}
	return err
}

func TestNameWithDeadAddresses(t *testing.T) {
	for addresses, want := range map[string]error{
		"127.0.0.2 127.0.0.2 127.0.0.2 127.0.0.1": nil,
		"127.0.0.3 127.0.0.4 127.0.0.1":           nil,
		"127.0.0.4 127.0.0.5 127.0.0.4":           ErrUnauthenticated,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := resolvingClient(t, func(context.Context, string) ([]string, error) {
				return strings.Fields(addresses), nil
			})
			if err := connectWithin(t, c, 2*time.Second); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", addresses, err, want)
			}
		})
	}
}

func TestSlowLookupServesLaterAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error, 1)
		c := resolvingClient(t, func(ctx context.Context, _ string) ([]string, error) {
			select {
			case err := <-results:
				if err != nil {
					return nil, err
				}
				return []string{"127.0.0.1"}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
		if err := connectWithin(t, c, 10*time.Second); err == nil || !strings.Contains(err.Error(), "lookup") {
			t.Errorf("during the first lookup: got %v, want an error that names it", err)
		}
		results <- nil
		synctest.Wait()
		if err := connectWithin(t, c, time.Second); err != nil {
			t.Errorf("during the second lookup: %v", err)
		}
		results <- &net.DNSError{Err: "server failure", IsTemporary: true}
		if err := connectWithin(t, c, time.Second); err != nil {
			t.Errorf("during a DNS outage: %v", err)
		}
		synctest.Wait()
		results <- &net.DNSError{Err: "no such host", IsNotFound: true}
		if err := connectWithin(t, c, time.Second); err == nil {
			t.Error("connected to a name that no longer exists")
		}
	})
}
