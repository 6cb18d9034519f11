package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

// TestAcquireProgram checks that a lease shows the caller's program, and never the node's.
func TestAcquireProgram(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for name, want := range map[string]string{"named": "backup.sh", "unnamed": ""} {
			n.acquire(name, `{"program":"`+want+`"}`)
			info, err := n.client.Get(t.Context(), name)
			if err != nil || info.Holders[0].Origin.Program != want {
				t.Errorf("%s: got %+v, %v; want program %q", name, info, err, want)
			}
		}
		if status, _ := n.acquire("x", `{"program":"`+strings.Repeat("x", 257)+`"}`); status != http.StatusBadRequest {
			t.Errorf("program of 257 bytes: got status %d, want 400", status)
		}
	})
}
