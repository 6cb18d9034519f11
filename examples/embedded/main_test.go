package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func TestEmbedded(t *testing.T) {
	tier.System(t)
	var out bytes.Buffer
	config := lockd.Config{Memory: true, ListenClient: "127.0.0.1:0", ListenRaft: "127.0.0.1:0", ListenHTTP: lockd.Off}
	if err := run(t.Context(), config, &out); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out.String(), "holding example with token ") {
		t.Errorf("got output %q, want the lock name and token", out.String())
	}
}
