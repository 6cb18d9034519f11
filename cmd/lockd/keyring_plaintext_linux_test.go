package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
)

func TestKeyIsNotSentToAnotherMachineInPlaintext(t *testing.T) {
	node := (&mockNode{id: 1}).start(t)
	p := &program{out: io.Discard, err: io.Discard}
	app := &cli.App{Flags: globalFlags(), Action: p.action(func(ctx context.Context, c *cmdContext) error {
		// The first address is reserved for documentation. It is only compared, never contacted.
		reply := survey{{endpoint: "192.0.2.1:7400", connected: true, status: client.Status{HTTP: ":7403"}}}
		targets := c.candidates(ctx, reply, toChange)
		if len(targets) != 2 {
			t.Fatalf("got %d targets, want the endpoint's host and loopback", len(targets))
		}
		c.secret = true
		for i, target := range targets {
			target.address = node.http
			_, err := c.fetchFrom(ctx, target, http.MethodPost, "/keyring", nil)
			f, ok := errors.AsType[*failure](err)
			if withheld := ok && f.of == &keyInPlaintext; withheld != (i == 0) || !withheld && err != nil {
				t.Errorf("target %d: error %v", i, err)
			}
		}
		return nil
	})}
	if err := app.RunContext(t.Context(), texts("lockd", "--timeout", "1m")); err != nil {
		t.Fatal(err)
	}
}
