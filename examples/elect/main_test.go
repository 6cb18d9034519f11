package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// lineWriter sends each line that is written to a channel.
type lineWriter chan string

func (l lineWriter) Write(b []byte) (int, error) {
	for line := range strings.Lines(string(b)) {
		l <- strings.TrimSpace(line)
	}
	return len(b), nil
}

func TestElect(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 3)
	checkSuccession(t, strings.Join(cluster.Endpoints(), ","))
	cluster.Setenv()
	checkSuccession(t, "")
}

// checkSuccession stops the leader of three replicas repeatedly, and checks that each successor has
// a higher token.
func checkSuccession(t *testing.T, endpoints string) {
	t.Helper()
	output := make(lineWriter, 100)
	cancels := map[string]context.CancelFunc{}
	var wg sync.WaitGroup
	for i := range 3 {
		name := fmt.Sprint("worker-", i)
		ctx, cancel := context.WithCancel(t.Context())
		cancels[name] = cancel
		wg.Go(func() {
			if err := run(ctx, endpoints, name, io.MultiWriter(output, t.Output())); err != nil {
				t.Error(err)
			}
		})
	}
	var lastToken uint64
	for elected := 0; elected < 3; {
		var name string
		var token uint64
		if n, _ := fmt.Sscanf(<-output, "%s is the leader, token %d", &name, &token); n != 2 {
			continue
		}
		if token <= lastToken {
			t.Errorf("got token %d, want more than %d", token, lastToken)
		}
		lastToken = token
		elected++
		cancels[name]()
	}
	wg.Wait()
}

// TestPagesQuotePrograms checks that the manual shows the programs in this directory. The tests of
// each client run them.
func TestPagesQuotePrograms(t *testing.T) {
	for _, page := range []string{"README.md", "docs/worker.md"} {
		docgen.CheckExcerpts(t, "../../"+page, "main.go", "main.py", "main.ts", "Main.java")
	}
}
