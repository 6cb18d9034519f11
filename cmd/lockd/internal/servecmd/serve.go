package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/audit"
	"github.com/lockd/lockd/lockd"
)

const serveHelp = `Settings are taken from flags, LOCKD_* environment variables, the --config file
and defaults, in that order of precedence. For example, --min-free is
LOCKD_MIN_FREE in the environment and min_free in the file.

A port that listens beyond loopback must be encrypted and authenticated. "lockd
setup" generates such settings, and --insecure waives the requirement.

SIGHUP reloads the log level, the TLS files and the access rules; other changes
require a restart. SIGTERM or SIGINT starts a graceful shutdown, and a second
signal stops the node immediately.

OTEL_* variables configure the export of OpenTelemetry traces and metrics.
Prometheus metrics are always available at /metrics on the HTTP port.

Examples:
lockd serve --dev
lockd serve --data-dir /var/lib/lockd
lockd serve --config /etc/lockd/lockd.yaml
lockd serve --config /etc/lockd.yaml --check-config`

// A GatewayCheck checks the settings of the gateway's systemd unit, whose directories are relative
// to root. It returns notices about them, and the reason why the gateway would not start.
type GatewayCheck func(ctx context.Context, root string) (notices []string, err error)

// Serve returns the command "lockd serve". Its flag --check-config also calls checkGateway.
func Serve(p *command.Program, checkGateway GatewayCheck) *cli.Command {
	defaults := config.Defaults()
	flags := []cli.Flag{
		&cli.StringFlag{Name: "config", EnvVars: []string{"LOCKD_CONFIG"}, Usage: "Configuration `FILE` (YAML)"},
		&cli.BoolFlag{
			Name:  "check-config",
			Usage: "Validate and print the effective settings and their sources, then exit",
		},
		&cli.BoolFlag{Name: "stop-at-eof", Usage: "With --dev, stop when standard input ends"},
	}
	for _, s := range localnode.OwnSettings() {
		flags = append(flags, s.Flag(defaults))
	}
	return &cli.Command{
		Name: "serve", Category: command.GroupCluster, Usage: "Run a server node", UsageText: "lockd serve [flags]",
		Description: serveHelp, Flags: flags,
		Action: p.RawAction(func(ctx context.Context, c *command.Context) error {
			return runServe(ctx, c, checkGateway)
		}),
	}
}

// A daemon runs a node, and manages its certificates, audit log and configuration reloads.
type daemon struct {
	service.Service
	settings *config.Config
	tls      *config.TLS

	server            *lockd.Server
	audit             *audit.Log // nil if auditing is disabled
	startedOnTerminal bool       // standard error was a terminal at startup

	settingsErr atomic.Pointer[error] // why the last SIGHUP did not apply the settings or the access rules
}

func runServe(ctx context.Context, c *command.Context, checkGateway GatewayCheck) error {
	if args := c.PositionalArgs(); len(args) > 0 {
		var remedy string
		if ext := filepath.Ext(args[0]); ext == ".yaml" || ext == ".yml" || textfile.IsRegular(args[0]) {
			remedy = "; to read a configuration file, use --config FILE"
		}
		return c.UnexpectedArg(args[0], remedy)
	}
	d := &daemon{Context: c, startedOnTerminal: output.IsTerminal(c.Stderr)}
	if !c.Flags.Bool("check-config") {
		c.DeferredWarnings = new([]string) // for the log, whose format is not known yet
	}
	var err error
	if d.settings, err = localnode.From(c).LoadSettings(); err != nil {
		return exit.Join([]error{err, d.settings.CheckFiles()})
	}
	if c.Flags.Bool("stop-at-eof") && !d.settings.Dev {
		return c.UsageErrorf("--stop-at-eof requires --dev")
	}
	cfg, tls, err := d.settings.Node()
	if c.Flags.Bool("check-config") {
		vars := d.settings.TelemetryEnv()
		for _, problem := range telemetry.Check(func(name string) string { return vars[name] }) {
			d.Warnf("%v", problem)
		}
		errs := []error{err, host.CheckMemoryLimits(), checkInstalledGateway(ctx, c, checkGateway)}
		if errors.Join(errs...) != nil {
			return exit.Join(errs)
		}
		return d.printSettings(c.Stdout)
	}
	if err != nil {
		return err
	}
	d.tls = tls
	defer d.serveAsOwner()()
	return service.WithListenHint(d.run(ctx, cfg))
}

// checkInstalledGateway checks the settings of the host's gateway, if the command checks
// the host's installed node.
func checkInstalledGateway(ctx context.Context, c *command.Context, check GatewayCheck) error {
	if unit, _ := localnode.From(c).InstalledUnit(); unit == nil { // LoadSettings has reported the error
		return nil
	}
	notices, err := check(ctx, localnode.From(c).Host.Root)
	for _, notice := range notices {
		c.Warnf("%s: %s", installed.Gateway, notice)
	}
	if err != nil {
		return c.UsageErrorf("%s: %v", installed.Gateway, err)
	}
	return nil
}

func (d *daemon) printSettings(w io.Writer) error {
	if err := d.settings.Print(w); err != nil {
		return err
	}
	vars := d.settings.TelemetryEnv()
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		fmt.Fprintf(w, "# %s=%s\n", name, output.Sanitize(telemetry.Mask(name, vars[name])))
	}
	return nil
}

// raiseGOMAXPROCS adds config.DiskThreads to the runtime's default, unless the environment sets
// GOMAXPROCS.
func raiseGOMAXPROCS() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + config.DiskThreads)
	}
}

// maxQuorumWait is how long systemd must allow a node with --protect-quorum to wait for the other
// voters. The protocol has no value for an unlimited time.
const maxQuorumWait = 365 * 24 * time.Hour

// run runs the node until a signal stops it.
func (d *daemon) run(ctx context.Context, cfg lockd.Config) error {
	raiseGOMAXPROCS()
	service.SetSoftMemoryLimit()
	level, err := config.ParseLogLevel(d.settings.LogLevel)
	if err != nil {
		return err
	}
	d.Level.Set(level)
	t := d.SetUpTelemetry(ctx, telemetry.Options{Service: "lockd", Instance: d.settings.Name}, d.settings.LogFormat)
	defer d.FlushTelemetry(ctx, t)
	if err := setTimerSlack(); err != nil {
		d.Log.Debug("cannot set timer slack; CPU usage may be slightly higher", "error", err)
	}
	err = errors.Join(d.tls.RegisterMetrics(t), telemetry.ObserveReload(t.MeterProvider, d.reloadError))
	if err != nil {
		return err
	}
	cfg.Logger = t.Logger
	cfg.Metrics = t.Metrics
	cfg.ReloadError = d.reloadError
	cfg.TracerProvider, cfg.MeterProvider = t.TracerProvider, t.MeterProvider
	if err := d.openAudit(&cfg, t); err != nil {
		return err
	}
	serving := make(chan struct{})
	cfg.Ready = func(a lockd.Addresses) {
		d.Log.Info("serving", "name", d.settings.Name, "client", a.Client, "raft", a.Raft,
			"http", a.HTTP, "version", d.Version)
		close(serving)
	}
	d.LogWarnings(*d.DeferredWarnings)
	if d.settings.Dev {
		d.Log.Warn("running in dev mode; all state is lost on exit")
	}
	server, err := lockd.New(cfg)
	if err != nil {
		return err
	}
	d.server = server
	var wg sync.WaitGroup
	stopped := make(chan struct{})
	defer wg.Wait()
	defer close(stopped)
	runCtx, stop := context.WithCancel(ctx)
	defer stop()
	sigs := make(chan os.Signal, service.SignalBuffer)
	signal.Notify(sigs, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(sigs)
	actions := service.SignalActions{
		Reload: d.reload, IsOrphaned: d.isOrphaned, ForceStop: server.Close,
		Stop: func() {
			status, timeout := "stopping", d.settings.DrainTimeout
			if d.settings.ProtectQuorum {
				status += "; may be waiting until the other voters have a quorum"
				timeout += maxQuorumWait
			}
			d.NotifyStopping(timeout)
			d.Notify("STATUS=" + status)
			stop()
		},
	}
	wg.Go(func() { d.HandleSignals(sigs, actions, stopped) })
	// Certificates are also reloaded during a shutdown, which --protect-quorum can delay for hours.
	reloadCtx, stopReloading := context.WithCancel(ctx)
	defer stopReloading()
	wg.Go(func() { d.tls.Run(reloadCtx, d.Log) })
	defer d.runAudit(ctx, &wg)()
	wg.Go(func() { trimHeapWhenIdle(runCtx, readHeapStats, debug.FreeOSMemory) })
	wg.Go(func() { d.notifyStartup(runCtx, server, serving) })
	if d.settings.Dev {
		wg.Go(func() { d.announceReady(runCtx, &cfg, serving) })
	}
	if d.Flags.Bool("stop-at-eof") {
		go d.stopAtEOF(stop) // a read of standard input cannot be interrupted
	}
	return server.Run(runCtx)
}

// notifyStartup reports the startup progress to systemd until the node is serving.
func (d *daemon) notifyStartup(ctx context.Context, server *lockd.Server, serving <-chan struct{}) {
	if os.Getenv(service.SocketVariable) == "" {
		return
	}
	warned := false
	notify := func(state string) bool {
		err := service.Notify(state)
		if err != nil && !warned {
			d.Log.Warn("failed to notify systemd", "error", err)
			warned = true
		}
		return err == nil
	}
	s := service.Startup{
		Notify:    notify,
		Listening: func() bool { return server.Addresses().Client != "" },
		Status:    server.Status,
	}
	s.Run(ctx, serving)
}

// reload reloads the settings and applies those that do not require a restart.
func (d *daemon) reload() {
	d.reopenAudit()
	newSettings, err := config.Load(d.Flags.String("config"), d.Flags, d.IsOnCommandLine)
	if err == nil {
		_, err = newSettings.ServerConfig()
	}
	if err == nil {
		// Invalid certificates must not delay the revocation of a permission.
		err = errors.Join(d.tls.CheckPaths(&newSettings.Values), d.server.ReloadAccess())
	}
	d.settingsErr.Store(new(err))
	if err = errors.Join(err, d.tls.Reload()); err != nil {
		d.Log.Error("reload failed; keeping the current settings", "error", err)
		return
	}
	if level, err := config.ParseLogLevel(newSettings.LogLevel); err == nil {
		d.Level.Set(level)
	}
	var changedKeys, restartKeys []string
	for _, s := range config.Settings() {
		if s.Format(&newSettings.Values) == s.Format(&d.settings.Values) {
			continue
		}
		if s.Reloadable {
			changedKeys = append(changedKeys, s.Key())
		} else {
			restartKeys = append(restartKeys, s.Key())
		}
	}
	d.settings = newSettings
	d.LogWarnings(newSettings.Warnings())
	d.Log.Info("reloaded settings", "changed", changedKeys, "after_restart", restartKeys)
}

// reloadError returns the reason why the node's files are not in effect, or nil.
func (d *daemon) reloadError() error {
	if err := d.settingsErr.Load(); err != nil {
		return errors.Join(*err, d.tls.ReloadError())
	}
	return d.tls.ReloadError()
}

// auditReopenTimeout limits the time to reopen the audit log.
const auditReopenTimeout = time.Second

// openAudit opens the audit log, if one is configured, and connects it to the node.
func (d *daemon) openAudit(cfg *lockd.Config, t *telemetry.Telemetry) (err error) {
	if d.settings.AuditFile == "" {
		return nil
	}
	if d.audit, err = audit.Open(d.settings.AuditFile); err != nil {
		return fmt.Errorf("open audit log: %w", err)
	}
	cfg.Audit = func(r lockd.AuditRecord) { d.audit.Write(r) }
	return d.audit.RegisterMetrics(t.MeterProvider)
}

// runAudit writes the audit log in the background until stop is called. It ignores the cancellation
// of ctx, so that requests during shutdown are recorded too.
func (d *daemon) runAudit(ctx context.Context, wg *sync.WaitGroup) (stop func()) {
	if d.audit == nil {
		return func() {}
	}
	ctx, stop = context.WithCancel(context.WithoutCancel(ctx))
	wg.Go(func() { d.audit.Run(ctx, d.Log) })
	return stop
}

func (d *daemon) reopenAudit() {
	if d.audit == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), auditReopenTimeout)
	defer cancel()
	if err := d.audit.Reopen(ctx); err != nil {
		d.Log.Error("failed to reopen the audit log; still writing to the old file", "error", err)
	}
}
