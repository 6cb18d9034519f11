package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestFencing checks that the first token becomes stale. run returns an error if the store accepts
// the late write.
func TestFencing(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 3)
	t.Setenv("LOCKD_ENDPOINTS", strings.Join(cluster.Endpoints(), ","))
	var out bytes.Buffer
	if err := run(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "first token is stale") {
		t.Errorf("output does not report a stale token:\n%s", out.String())
	}
}
