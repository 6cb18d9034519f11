package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// TestMain lets the test binary act as the child process that runs a measurement.
func TestMain(m *testing.M) {
	if os.Getenv(childEnv) != "" {
		if err := childMain(context.Background(), os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// measure returns an error unless all three nodes apply every command exactly once and in the same
// order.
func TestEverySystemAppliesAllCommandsOnAllNodes(t *testing.T) {
	for _, s := range systems {
		t.Run(s.name, func(t *testing.T) {
			out, err := measure(t.Context(), spec{
				System:       s.name,
				Proposers:    8,
				Warmup:       20 * time.Millisecond,
				Window:       100 * time.Millisecond,
				MinProposals: 1,
				Dir:          t.TempDir(),
			})
			if err != nil {
				t.Fatal(err)
			}
			if out.Proposals == 0 || out.Applied < out.Proposals {
				t.Errorf("got %d proposals and %d applied commands, want 0 < proposals <= applied",
					out.Proposals, out.Applied)
			}
			if out.P50 <= 0 || out.P99 < out.P50 || out.CPU <= 0 {
				t.Errorf("got p50 %v, p99 %v, CPU %v; want 0 < p50 <= p99 and CPU > 0", out.P50, out.P99, out.CPU)
			}
		})
	}
}

func TestDetectsDivergedNodes(t *testing.T) {
	var c command
	machines := [numNodes]*machine{{}, {}, {}}
	for i, m := range machines {
		for k := range 2 {
			c.set(1, uint64(k+i/2)) // the third node applies different commands
			m.add(c[:])
		}
	}
	if _, err := waitConverged(t.Context(), machines, 2); err == nil ||
		!strings.Contains(err.Error(), "nodes 1 and 3 differ") {
		t.Errorf("got error %v, want a mismatch between nodes 1 and 3", err)
	}
	if _, err := waitConverged(t.Context(), machines, 1); err == nil ||
		!strings.Contains(err.Error(), "applied 2 commands, want 1") {
		t.Errorf("got error %v, want an error about excess commands", err)
	}
}

// This test runs a complete comparison, including the child processes.
func TestComparisonRotatesOrderAndCleansUp(t *testing.T) {
	dir := t.TempDir()
	if err := rig.CheckOnDisk(dir); err != nil {
		dir = "." // assume that the source directory is on disk
	}
	before, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	selected, err := parseSystems("etcd,lockd")
	if err != nil {
		t.Fatal(err)
	}
	p := plan{
		systems:   selected,
		proposers: []int{1, 4},
		rounds:    2,
		warmup:    20 * time.Millisecond,
		window:    100 * time.Millisecond,
		dir:       dir,
	}
	var progress, table bytes.Buffer
	all, err := p.run(t.Context(), &progress)
	if err != nil {
		t.Fatal(err)
	}
	order := ""
	for _, m := range all {
		order += m.System[:1]
	}
	if order != "elellele" {
		t.Errorf("measurement order = %s, want elellele", order)
	}
	report{Rounds: 2, Measurements: all}.print(&table)
	if rows := strings.Count(table.String(), "\n| "); rows != 1+4 {
		t.Errorf("got %d table rows, want 5:\n%s", rows, table.String())
	}
	after, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(after) != len(before) {
		t.Errorf("directory contains leftover files: %v", after)
	}
}
