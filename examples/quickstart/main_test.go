package main

import (
	"context"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestRun(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 1)
	t.Setenv("LOCKD_ENDPOINTS", cluster.Endpoints()[0])
	main() // exits on an error
	c, err := client.NewFromEnv()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	err = c.WithLock(t.Context(), "jobs/nightly", func(_ context.Context, l *client.Lock) error {
		if got := l.PreviousResult().Outcome; got != client.OutcomeSucceeded {
			t.Errorf("the program's hold has the outcome %v, want succeeded", got)
		}
		return nil
	}, client.MaxWait(0))
	if err != nil {
		t.Fatal(err)
	}
}

// TestReadmesQuotePrograms checks that the marked code blocks are excerpts of the programs in this
// directory.
func TestReadmesQuotePrograms(t *testing.T) {
	tier.System(t)
	for _, page := range []string{"README.md", "client/go/README.md", "client/java/README.md"} {
		docgen.CheckExcerpts(t, "../../"+page, "main.go", "Main.java")
	}
}
