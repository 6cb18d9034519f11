// Fencing shows how fencing tokens protect a resource. A holder pauses, loses its lock to another
// client, and then tries to write. The store rejects the write because its token is stale.
//
//	go run ./examples/fencing
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/guard"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "fencing:", err)
		os.Exit(1)
	}
}

// Store is a resource that checks fencing tokens. Each key has the name of the lock that protects
// it.
type Store struct {
	gate guard.Gate

	mu   sync.Mutex // guards data and makes the check and the write atomic
	data map[string]string
}

// Put stores a value, unless the token is stale.
func (s *Store) Put(ctx context.Context, key, value string, floor, token uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.gate.Admit(ctx, key, floor, token); err != nil {
		return err
	}
	if s.data == nil {
		s.data = make(map[string]string)
	}
	s.data[key] = value
	return nil
}

// run acts as both holders. It breaks the first hold to simulate its expiry during a long pause,
// which the cluster cannot distinguish from a crash.
func run(ctx context.Context, out io.Writer) error {
	c, err := client.NewFromEnv()
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()
	store := &Store{gate: guard.Gate{Valid: c.ValidTokens}}

	first, err := c.Lock(ctx, "ledger")
	if err != nil {
		return err
	}
	defer func() { _ = first.Unlock(ctx) }()
	fmt.Fprintf(out, "first holder: token %d, write: %v\n",
		first.Token(), store.Put(ctx, "ledger", "first", first.Floor(), first.Token()))

	if err := c.Break(ctx, "ledger", first.Token(), client.BreakOptions{Now: true}); err != nil { // as an expiry
		return err
	}
	second, err := c.Lock(ctx, "ledger")
	if err != nil {
		return err
	}
	defer func() { _ = second.Unlock(ctx) }()
	fmt.Fprintf(out, "second holder: token %d, write: %v\n",
		second.Token(), store.Put(ctx, "ledger", "second", second.Floor(), second.Token()))

	lateErr := store.Put(ctx, "ledger", "too late", first.Floor(), first.Token())
	fmt.Fprintf(out, "first holder again: %v\n", lateErr)
	if !errors.Is(lateErr, guard.ErrStale) {
		return errors.New("store accepted a write with a stale token")
	}
	check, err := c.CheckToken(ctx, "ledger", first.Token())
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "first token is %v; the newest token is %d\n", check.Validity, check.Newest)
	return second.Unlock(ctx)
}
