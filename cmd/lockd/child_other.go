//go:build !unix

package main

import (
	"context"
	"os"
	"syscall"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// startChild runs a program with the standard streams of this one.
func startChild(what proctree.Command) (*child, error) {
	tree, err := proctree.Start(what)
	if err != nil {
		return nil, notStarted(what.Args[0], err)
	}
	return &child{processes: tree, events: tree.Events, relay: tree.Relay, pid: tree.PID, terminal: -1}, nil
}

func (c *child) end() {}

func (c *child) suspend() bool { return false }

func (c *child) resume() {}

func (c *child) readsLines() bool { return false }

func reapOrphans() {}

// catchable are the signals that are handed on to a child.
func catchable() []os.Signal { return []os.Signal{os.Interrupt, syscall.SIGTERM} }

// endsWait reports whether a signal ends a program that has no child yet.
func endsWait(os.Signal) bool { return true }

func lockFor(_ context.Context, c *call, _ *demand) error {
	return c.usage("--for is not there on this system")
}

func (c *call) keepFor(*demand, *client.Lock, *signals, stopRequests) error { return nil }
