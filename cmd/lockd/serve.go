package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/security/audit"
	"github.com/lockd/lockd/lockd"
)

const serveHelp = `Settings come from flags, then LOCKD_* variables (--min-free is LOCKD_MIN_FREE),
then the YAML file of --config (min_free: 1GiB), then defaults. HUP reads the
file again: the log level, the TLS files and the access file take effect, the
rest needs a restart. TERM or INT stops gracefully, a second one stops at once.
OTEL_* variables send traces and metrics; /metrics on the HTTP port needs none
of them.

Examples:
lockd serve --dev
lockd serve --data-dir /var/lib/lockd
lockd serve --name n1 --data-dir /var/lib/lockd --listen-raft n1:7401 \
--listen-client n1:7400 --initial-cluster n1=n1:7401,n2=n2:7401,n3=n3:7401
lockd serve --name n1 --data-dir /var/lib/lockd --join n1,n2,n3 \
--bootstrap-expect 3 --gossip-key-file /etc/lockd/gossip.key
lockd serve --config /etc/lockd.yaml --check-config`

func (p *program) serveCommand() *cli.Command {
	defaults := defaultSettings()
	flags := []cli.Flag{
		&cli.StringFlag{Name: "config", EnvVars: []string{"LOCKD_CONFIG"}, Usage: "YAML `FILE` of settings"},
		&cli.BoolFlag{Name: "check-config", Usage: "print the settings and where each comes from, and end"},
	}
	for _, s := range everySetting() {
		flags = append(flags, s.flag(defaults))
	}
	return &cli.Command{
		Name: "serve", Category: groupOperate, Usage: "run a node", UsageText: "lockd serve [flags]",
		Description: serveHelp, Flags: flags, Action: p.bare(serve),
	}
}

// daemon is a node with what surrounds it.
type daemon struct {
	*call
	load  func() (*loaded, error)
	now   *loaded
	level *slog.LevelVar
	log   *slog.Logger
	tls   *nodeTLS

	server     *lockd.Server
	audit      *audit.Log // nil: there is none
	atTerminal bool       // the log went to one at the start
}

func serve(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	given := func(name string) bool { return slices.Contains(c.given, name) }
	d := &daemon{call: c, level: new(slog.LevelVar), atTerminal: isTerminal(c.err)}
	d.load = func() (*loaded, error) { return loadSettings(c.flags.String("config"), c.flags, given) }
	var err error
	if d.now, err = d.load(); err != nil {
		return &failure{code: exitUsage, err: err, hint: "see: lockd help serve"}
	}
	config, tls, err := d.now.node()
	if err != nil {
		return err
	}
	d.tls = tls
	if c.flags.Bool("check-config") {
		return d.printSettings(c.out)
	}
	err = d.run(ctx, config)
	switch {
	case errors.Is(err, errAddressInUse):
		return &failure{
			code: exitFailure, err: err,
			hint: "another process listens there, perhaps another lockd (see: ss -ltnup); stop it, or choose another port: lockd help serve",
		}
	case errors.Is(err, errAddressUnknown):
		return &failure{code: exitFailure, err: err, hint: "name an address of this machine (see: ip address)"}
	}
	return err
}

func (d *daemon) printSettings(w io.Writer) error {
	if err := d.now.print(w); err != nil {
		return err
	}
	for _, v := range telemetryEnvironment(os.Environ()) {
		fmt.Fprintln(w, "# "+v)
	}
	return nil
}

// memoryShare is how many percent of the memory of its container the daemon takes for the heap: the rest is for what the runtime does not count.
const memoryShare = 90

// diskThreads run beside those that the processors have work for: a write to disk holds one until it is done.
const diskThreads = 2

// addProcessors raises the number of threads that run at once, which the runtime has taken from the processors and from the quota of
// the control group. What the environment says stays.
func addProcessors() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + diskThreads)
	}
}

// run runs the node until a signal ends it.
func (d *daemon) run(ctx context.Context, config lockd.Config) error {
	addProcessors()
	// The collector works harder near the limit of a container, instead of being killed there. GOMEMLIMIT goes first.
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(lockd.MemoryLimit() / 100 * memoryShare))
	}
	level, err := parseLevel(d.now.LogLevel)
	if err != nil {
		return err
	}
	d.level.Set(level)
	t := d.telemetry(ctx)
	defer d.sendLast(ctx, t)
	if err := relaxTimers(); err != nil {
		d.log.Debug("timers stay as exact as they are, which costs some CPU", "error", err)
	}
	if err := d.tls.observe(t); err != nil {
		return err
	}
	config.Logger, config.TracerProvider, config.MeterProvider, config.Metrics = t.Logger, t.TracerProvider, t.MeterProvider, t.Metrics
	if err := d.openAudit(&config, t); err != nil {
		return err
	}
	serves := make(chan struct{})
	config.Ready = func(a lockd.Addresses) {
		d.log.Info("serving", "name", d.now.Name, "client", a.Client, "raft", a.Raft, "http", a.HTTP, "version", version())
		close(serves)
	}
	if d.now.Dev {
		d.log.Warn("everything is kept in memory and is gone when this process ends")
	}
	server, err := lockd.New(config)
	if err != nil {
		return err
	}
	d.server = server
	var beside sync.WaitGroup
	stopped := make(chan struct{})
	defer beside.Wait()
	defer close(stopped)
	running, stop := context.WithCancel(ctx)
	defer stop()
	caught := make(chan os.Signal, manySignals)
	signal.Notify(caught, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(caught)
	beside.Go(func() { d.obey(ctx, caught, stop, server.Close, stopped) })
	beside.Go(func() { d.tls.run(running, d.log) })
	defer d.runAudit(ctx, &beside)()
	beside.Go(func() { d.tellStart(running, server, serves) })
	return server.Run(running)
}

// telemetry sets up what the environment asks for, and begins the log.
func (d *daemon) telemetry(ctx context.Context) *telemetry.Telemetry {
	t := telemetry.Setup(ctx, telemetry.Options{Service: "lockd", Version: version(), Instance: d.now.Name, Logs: d.logHandler()})
	d.log = t.Logger
	if t.Problem != nil {
		d.log.Warn("telemetry that the environment asks for is left out", "error", t.Problem)
	}
	return t
}

// sendLast sends what is left of the telemetry. That nobody takes it does not make the end of the node a failure.
func (d *daemon) sendLast(ctx context.Context, t *telemetry.Telemetry) {
	if err := t.Shutdown(context.WithoutCancel(ctx)); err != nil {
		d.log.Warn("the last traces and metrics were not sent", "error", err)
	}
}

func (d *daemon) logHandler() slog.Handler {
	options := &slog.HandlerOptions{Level: d.level}
	if d.now.LogFormat == "json" {
		return slog.NewJSONHandler(d.err, options)
	}
	return slog.NewTextHandler(d.err, options)
}

// tellStart keeps the service manager informed until the node serves.
func (d *daemon) tellStart(ctx context.Context, server *lockd.Server, serves <-chan struct{}) {
	if os.Getenv(notifySocket) == "" {
		return
	}
	warned := false
	tell := func(ctx context.Context, state string) bool {
		err := notifySystemd(ctx, state)
		if err != nil && !warned {
			d.log.Warn("the service manager was not told", "error", err)
			warned = true
		}
		return err == nil
	}
	s := startup{tell: tell, listening: func() bool { return server.Addresses().Client != "" }, status: server.Status}
	s.run(ctx, serves)
}

// tellStop asks the service manager for as long as a graceful stop may take.
func (d *daemon) tellStop(ctx context.Context) {
	most := d.now.DrainTimeout + telemetry.ShutdownMax + closeTimeout
	if err := notifySystemd(ctx, fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", most.Microseconds())); err != nil {
		d.log.Warn("the service manager was not told", "error", err)
	}
}

// orphaned reports whether a node in memory was run at a terminal that has been closed: nobody will miss it, and its ports are in the way.
func (d *daemon) orphaned() bool { return d.now.Dev && d.atTerminal && !isTerminal(d.err) }

// obey does what signals ask for until the server has stopped.
func (d *daemon) obey(ctx context.Context, caught <-chan os.Signal, stop func(), crash func() error, stopped <-chan struct{}) {
	ends := 0
	for {
		select {
		case s := <-caught:
			if s == syscall.SIGHUP && !d.orphaned() {
				d.reload()
				continue
			}
			if ends++; ends == 1 {
				d.log.Info("stopping gracefully; another signal stops at once", "signal", s.String())
				d.tellStop(ctx)
				stop()
				continue
			}
			d.log.Warn("stopping at once", "signal", s.String())
			if err := crash(); err != nil {
				d.log.Error("stopping at once failed", "error", err)
			}
		case <-stopped:
			return
		}
	}
}

// reload reads the settings again and applies what needs no restart.
func (d *daemon) reload() {
	d.reopenAudit()
	next, err := d.load()
	if err == nil {
		_, err = next.config()
	}
	if err == nil {
		err = errors.Join(d.tls.reload(&next.settings), d.server.ReloadAccess())
	}
	if err != nil {
		d.log.Error("the settings stay as they were", "error", err)
		return
	}
	if level, err := parseLevel(next.LogLevel); err == nil {
		d.level.Set(level)
	}
	var changed, later []string
	for _, s := range everySetting() {
		if text(s.field(&next.settings)) == text(s.field(&d.now.settings)) {
			continue
		}
		if s.reloaded {
			changed = append(changed, s.key())
		} else {
			later = append(later, s.key())
		}
	}
	d.now = next
	d.log.Info("settings read again", "changed", changed, "after_restart", later)
}
