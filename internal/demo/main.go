// Command demo runs a three-node lockd cluster on loopback, with two workers that compete for a
// lock. It kills the worker that holds the lock and then the cluster's leader, and shows how the
// cluster recovers.
//
// Afterward, the cluster keeps running if the standard input is a terminal. Otherwise the demo
// exits, so that a script can continue.
//
//	go run ./internal/demo [-once | -stay] [-lockd FILE] [-dir DIRECTORY]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"golang.org/x/term"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	isInteractive := term.IsTerminal(int(os.Stdin.Fd()))
	if err := run(ctx, os.Args[1:], isInteractive, os.Stdout); err != nil {
		if ctx.Err() != nil {
			return // interrupted by the user
		}
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// run parses the flags, runs the demo and shuts the cluster down.
func run(ctx context.Context, args []string, isInteractive bool, out io.Writer) (err error) {
	flags := flag.NewFlagSet("demo", flag.ContinueOnError)
	once := flags.Bool("once", !isInteractive, "exit after the demo; the default unless the input is a terminal")
	stay := flags.Bool("stay", false, "keep the cluster running after the demo, until Ctrl-C or SIGTERM")
	binary := flags.String("lockd", "", "path of the lockd binary (default: build it from source)")
	dir := flags.String("dir", "", "data directory for the nodes (default: a temporary directory)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *dir == "" {
		if *dir, err = os.MkdirTemp("", "lockd-demo-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(*dir)) }()
	}
	if *binary == "" {
		*binary = filepath.Join(*dir, "lockd")
		build := exec.CommandContext(ctx, "go", "build", "-o", *binary, "github.com/lockd/lockd/cmd/lockd")
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return fmt.Errorf("build lockd: %w", err)
		}
	}
	c, err := newCluster(*binary, *dir, 3)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	d := &demo{cluster: c, out: out}
	defer d.stopWorkers()
	if err := d.run(ctx); err != nil {
		return err
	}
	if *once && !*stay {
		d.printLine("\nStopping the cluster. To keep it running, use make run RUNFLAGS=-stay.")
		return nil
	}
	d.printCommands()
	d.printLine("\nThe cluster is still running. Press Ctrl-C to stop it.")
	<-ctx.Done()
	return nil
}
