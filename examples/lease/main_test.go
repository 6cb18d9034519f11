package main

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestLease checks that a lease outlives the client that acquired it, and that it can be taken over
// only once.
func TestLease(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 3)
	t.Setenv("LOCKD_ENDPOINTS", strings.Join(cluster.Endpoints(), ","))
	var reference bytes.Buffer
	if err := run(t.Context(), []string{"begin"}, &reference); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := run(t.Context(), []string{"finish", reference.String()}, &out); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out.String(), "finishing with token ") {
		t.Errorf("got output %q, want the new token", out.String())
	}
	err := run(t.Context(), []string{"finish", reference.String()}, &out)
	if !errors.Is(err, client.ErrNotHeld) {
		t.Errorf("second finish: got error %v, want ErrNotHeld", err)
	}
	if err := run(t.Context(), []string{"finish", "nonsense"}, &out); err == nil {
		t.Error("finish accepted an invalid reference")
	}
}
