package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// cli runs the lockd command.
type cli struct {
	fixture
	env []string
}

func cliActions(ctx context.Context, j job) (actions, error) {
	c := cli{j.Fixture, append(os.Environ(), "LOCKD_ENDPOINTS="+j.Endpoints[0], "LOCKD_HTTP="+j.Fixture.HTTP)}
	if j.Traced {
		c.env = append(c.env, "OTEL_TRACES_EXPORTER=console")
	}
	all := c.readActions(ctx)
	maps.Copy(all, c.lockActions(ctx))
	return all, nil
}

func (c cli) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	cmd.Env = c.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// output runs the command and returns its standard output.
func (c cli) output(ctx context.Context, args ...string) ([]byte, error) {
	out, err := c.command(ctx, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("lockd %s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return bytes.TrimSpace(out), err
}

// lock runs a trivial program under a lock.
func (c cli) lock(ctx context.Context, args ...string) error {
	return errorOf(c.output(ctx, slices.Concat([]string{"lock"}, args, []string{"--", "true"})...))
}

func (c cli) lockActions(ctx context.Context) actions {
	const exitNotAcquired = 75
	run := func(args ...string) error { return errorOf(c.output(ctx, args...)) }
	pair := func(l *lane) error { return c.lock(ctx, l.name) }
	refuse := func(flags ...string) func(*lane) error {
		return func(*lane) error {
			err := c.lock(ctx, append(flags, busyLock)...)
			if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitNotAcquired {
				return nil
			}
			return expect(err, false)
		}
	}
	ttl, yearly := "--ttl="+fixtureTTL.String(), "--every="+jobSchedule
	withLease := func(l *lane, use func(ref string) error) error {
		return withState(l, func() ([]byte, error) { return c.output(ctx, "lease", "acquire", l.name, ttl) },
			func(ref []byte) error { return use(string(ref)) })
	}
	return actions{
		keepOperation:  func(*lane) error { return nil }, // each run of the command is a new client
		pairOperation:  pair,
		"traced":       pair,
		"handover":     pair,
		"refused":      refuse("--try"),
		"wait-timeout": refuse("--wait=1ms"),
		"priority":     refuse("--wait=1ms", "--priority=1"),
		"min-hold":     func(l *lane) error { return c.lock(ctx, l.newName(), "--at-least=1s") }, // the minimum
		"time-limit":   func(l *lane) error { return c.lock(ctx, l.name, "--at-most=1h") },
		"shared":       func(*lane) error { return c.lock(ctx, readersLock, "--shared") },
		"semaphore":    func(*lane) error { return c.lock(ctx, semaphoreLock, fmt.Sprint("--slots=", semaphoreSlots)) },
		"set-slots":    func(*lane) error { return run("slots", semaphoreLock, fmt.Sprint(semaphoreSlots)) },
		"several":      func(l *lane) error { return c.lock(ctx, append(l.names(), "--all")...) },
		"nested":       func(l *lane) error { return c.lock(ctx, l.name, "--", c.Binary, "lock", l.name+"-inner") },
		"election":     func(l *lane) error { return run("elect", l.name, "--once", "--", "true") },
		"pool-item":    func(*lane) error { return c.lock(ctx, "--any", itemPool) },
		"job-run":      func(l *lane) error { return c.lock(ctx, l.newName(), yearly) },
		"job-skipped":  func(*lane) error { return run("lock", jobsPrefix+"0", yearly, "--", "false") },
		"pool-set": func(l *lane) error {
			return errors.Join(run("pool", "set", l.name, "--count=8"), run("pool", "delete", l.name))
		},
		"break": func(l *lane) error {
			return errors.Join(run("lease", "acquire", l.name), run("break", l.name, "--now", "--reason=benchmark"))
		},
		"lease": func(l *lane) error {
			l.state = nil
			return withLease(l, func(ref string) error { return run("lease", "release", ref) })
		},
		"lease-delay": func(l *lane) error {
			return withLease(&lane{name: l.newName()}, func(ref string) error {
				return run("lease", "release", ref, "--after="+shortDelay.String())
			})
		},
		"lease-renew": func(l *lane) error {
			return withLease(l, func(ref string) error { return run("lease", "renew", ref, ttl) })
		},
		"lease-value": func(l *lane) error {
			return withLease(l, func(ref string) error { return run("lease", "set-value", ref, "--value", laneValue) })
		},
		"lease-take": func(l *lane) error {
			return withLease(l, func(ref string) (err error) {
				l.state, err = c.output(ctx, "lease", "take", ref, ttl)
				return err
			})
		},
	}
}

func (c cli) readActions(ctx context.Context) actions {
	read := func(want string, args ...string) func(*lane) error {
		return func(*lane) error { return expectText(want)(c.output(ctx, args...)) }
	}
	token := fmt.Sprint(c.Token)
	return actions{
		"history":        read("failed", "history", pastLock),
		"history-prefix": read(listedPrefix, "history", "--prefix", listedPrefix),
		"leader":         read("10.0.0.7", "leader", busyLock),
		"get":            read(token, "show", busyLock),
		"list":           read(fmt.Sprint(listedPrefix, c.Crowd-1), "ls", listedPrefix),
		"explain":        read("held", "why", busyLock),
		"check-token":    read("valid", "check-token", busyLock, token),
		"sessions":       read(c.Session[:8], "session", "list"),
		"session":        read(c.Session, "session", "show", c.Session),
		"top":            read(busyLock, "top", "--once"),
		"status":         read("leader", "status"),
		"pool-status":    read("held", "pool", "show", itemPool),
		"job-status":     read(fmt.Sprint(jobsPrefix, c.Crowd-1), "jobs", jobsPrefix),
		"watch-open": func(*lane) error {
			return c.watch(ctx, busyLock, func(*bufio.Scanner) error { return nil })
		},
		// The CPU time of a process counts only when it has exited, so each run starts its own watch.
		"watch-event": func(l *lane) error {
			return c.watch(ctx, l.name, func(lines *bufio.Scanner) error {
				if err := c.lock(ctx, l.name); err != nil {
					return err
				}
				return awaitLine(lines, releasedEvent)
			})
		},
	}
}

// watch starts a watch, calls use when the current state has arrived, and kills the watch.
func (c cli) watch(ctx context.Context, name string, use func(*bufio.Scanner) error) error {
	cmd := c.command(ctx, "watch", name, "--current", "--output=json")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	if err = awaitLine(lines, currentEvent); err == nil {
		err = use(lines)
	}
	err = errors.Join(err, cmd.Process.Kill())
	_ = cmd.Wait() // reports the kill
	return err
}
