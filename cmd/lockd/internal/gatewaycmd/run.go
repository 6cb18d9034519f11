package gatewaycmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/kubernetes"
	"github.com/lockd/lockd/internal/gateway/redis"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// A gatewayDaemon runs a gateway, and manages its listeners, certificates and shutdown.
type gatewayDaemon struct {
	service.Service
	settings  *gatewaySettings
	certs     *config.TLS
	tlsConfig *tls.Config // nil without TLS
	listeners map[string]net.Listener
	gateway   *gateway.Gateway
}

// run runs the gateway until a signal stops it or a listener fails.
func (d *gatewayDaemon) run(ctx context.Context) error {
	service.SetSoftMemoryLimit()
	d.Level.Set(d.settings.logLevel)
	options := telemetry.Options{Service: "lockd-gateway", Instance: d.instanceID()}
	t := d.SetUpTelemetry(ctx, options, d.settings.logFormat)
	defer d.FlushTelemetry(ctx, t)
	if err := d.openTLS(t); err != nil {
		return err
	}
	defer d.closeListeners()
	if err := d.listen(ctx); err != nil {
		return err
	}
	if err := d.openGateway(ctx, t); err != nil {
		return err
	}
	return d.serve(ctx, t.Metrics)
}

// instanceID distinguishes the exported metrics of several gateways, and is stable across restarts.
func (d *gatewayDaemon) instanceID() string {
	host, _ := os.Hostname()
	return host + "/" + cmp.Or(d.settings.addresses[listenerRedis], d.settings.addresses[listenerKubernetes])
}

func (d *gatewayDaemon) openTLS(t *telemetry.Telemetry) (err error) {
	files := &d.settings.tls
	var cfg lockd.Config
	if d.certs, err = config.OpenTLS(files, &cfg); err != nil {
		return &exit.Error{Code: exit.Usage, Err: err, Hint: "see: lockd help gateway"}
	}
	d.tlsConfig = cfg.ClientTLS
	return errors.Join(d.certs.RegisterMetrics(t), telemetry.ObserveReload(t.MeterProvider, d.certs.ReloadError))
}

func (d *gatewayDaemon) listen(ctx context.Context) error {
	d.listeners = map[string]net.Listener{}
	for name, address := range d.settings.addresses {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("%s: %w", d.FlagSource("listen-"+name), err)
		}
		d.listeners[name] = l
	}
	return nil
}

func (d *gatewayDaemon) closeListeners() {
	for _, l := range d.listeners {
		_ = l.Close() // fails if its server has already closed it
	}
}

// isLoopback reports whether only local processes can connect to l. It checks the bound address,
// because a host name can resolve to any address.
func isLoopback(l net.Listener) bool { return netaddr.IsLoopback(netaddr.Host(l.Addr().String())) }

// setting returns the value of a flag for [readExposure]. A listener has its bound address.
func (d *gatewayDaemon) setting(flag string) string {
	switch l := d.listeners[strings.TrimPrefix(flag, "listen-")]; {
	case l != nil:
		return l.Addr().String()
	case flag == "endpoints":
		return strings.Join(d.Endpoints(), ",")
	case !d.Flags.IsSet(flag):
		return ""
	}
	return d.Flags.String(flag)
}

// openGateway creates the gateway. It does not connect to the cluster.
func (d *gatewayDaemon) openGateway(ctx context.Context, t *telemetry.Telemetry) error {
	e := readExposure(ctx, d.setting)
	if err := e.check(); err != nil {
		return d.UsageErrorf("%v", err)
	}
	if notice := e.notice(); notice != "" {
		d.Log.Info("authenticating callers", "hint", notice)
	}
	cfg, err := d.ClientConfig()
	if err != nil {
		return err
	}
	cfg.Logger = t.Logger
	cfg.TracerProvider = t.TracerProvider
	cfg.MeterProvider = t.MeterProvider
	cfg.OnUnreachable = nil // the readiness monitor logs outages
	d.ClientCreated.Store(true)
	options := gateway.Options{
		Client: cfg, Timeout: d.Timeout(), MaxConnections: d.settings.maxConnections,
		RequireCredential: e.requiresCredential(), RejectForeignCertificates: e.guardsIdentity(),
	}
	if d.tlsConfig != nil {
		options.Validity = d.certs.Validity
	}
	d.gateway, err = gateway.New(options)
	return err
}

// gcBallastSize is the size of the unused allocation in serve.
const gcBallastSize = 24 << 20

// serve serves the listeners. A shutdown has two phases. While the gateway is draining, it
// completes the requests in flight and /ready fails. It then closes its connections to the cluster,
// which aborts any remaining requests.
func (d *gatewayDaemon) serve(ctx context.Context, metrics http.Handler) error {
	// A gateway has little live data, so the collector would run dozens of times per second under
	// load. An unused allocation raises the heap size at which it runs. A higher GOGC would also
	// multiply the memory of every connection.
	defer runtime.KeepAlive(make([]byte, gcBallastSize))
	openCtx, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	servingCtx, drain := context.WithCancel(ctx)
	defer drain()
	sigs := make(chan os.Signal, service.SignalBuffer)
	signal.Notify(sigs, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(sigs)

	var protocols, background sync.WaitGroup
	failures := make(chan error, len(d.listeners)+1) // one for each call of start
	start := func(wg *sync.WaitGroup, run func() error) {
		wg.Go(func() {
			failures <- run()
			drain()
		})
	}
	start(&background, func() error { return d.gateway.Run(openCtx) })
	if l := d.announce(listenerRedis); l != nil {
		start(&protocols, func() error { return d.serveRedis(servingCtx, l) })
	}
	if l := d.announce(listenerKubernetes); l != nil {
		start(&protocols, func() error { return d.serveKubernetes(servingCtx, openCtx, l) })
	}
	if l := d.announce(listenerHTTP); l != nil {
		probes := probeHandler(d.gateway.Ready, servingCtx.Done(), metrics)
		start(&background, func() error { return admin.Serve(openCtx, l, maxHTTPConnections, probes, d.Log) })
	}
	// A gateway that waited for the cluster would block "systemctl start" during an outage.
	d.Notify("READY=1\nSTATUS=connecting to the cluster")
	monitor := readinessMonitor{check: d.explainReadiness, log: d.Log, notify: d.Notify}
	actions := service.SignalActions{Reload: d.reload, Stop: drain, ForceStop: func() error { abort(); return nil }}
	background.Go(func() { monitor.run(servingCtx) })
	background.Go(func() { d.certs.Run(servingCtx, d.Log) })
	background.Go(func() { d.HandleSignals(sigs, actions, openCtx.Done()) })

	<-servingCtx.Done()
	d.NotifyStopping(d.settings.drainTimeout)
	defer time.AfterFunc(d.settings.drainTimeout, abort).Stop()
	protocols.Wait()
	abort()
	background.Wait()
	close(failures)
	var errs []error
	for err := range failures {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// announce logs the address of a listener and returns the listener, or nil if it is off.
func (d *gatewayDaemon) announce(name string) net.Listener {
	l := d.listeners[name]
	if l != nil {
		d.Log.Info("listening", "protocol", name, "address", l.Addr().String(),
			"tls", d.tlsConfig != nil && name != listenerHTTP, "version", d.Version)
	}
	return l
}

func (d *gatewayDaemon) reload() {
	if err := d.certs.Reload(); err != nil {
		d.Log.Error("reload failed; keeping the current certificates", "error", err)
		return
	}
	d.Log.Info("reloaded TLS files")
}

func (d *gatewayDaemon) withTLS(l net.Listener) net.Listener {
	if d.tlsConfig == nil {
		return l
	}
	return tls.NewListener(l, d.tlsConfig)
}

func (d *gatewayDaemon) serveRedis(ctx context.Context, l net.Listener) error {
	options := redis.Options{Version: d.Version, Logger: d.Log, MaxConnections: d.settings.maxConnections}
	return redis.NewServer(d.gateway, options).Serve(ctx, d.withTLS(l))
}

// maxHTTPConnections is the connection limit of the listener for probes and metrics.
const maxHTTPConnections = 256

// Limits of the Kubernetes listener.
const (
	kubernetesIOTimeout      = 10 * time.Second // for reading a request, and for writing a response
	kubernetesIdleTimeout    = 2 * time.Minute  // longer than client-go's, so that clients close first
	maxKubernetesHeaderBytes = 16 << 10
)

// serveKubernetes serves l until ctx is done. Requests in flight can complete until abortCtx is
// done.
func (d *gatewayDaemon) serveKubernetes(ctx, abortCtx context.Context, l net.Listener) error {
	// With TLS, the certificate already prevents DNS rebinding, and it may contain any host name.
	options := kubernetes.Options{Version: d.Version, Logger: d.Log, LoopbackOnly: isLoopback(l) && d.tlsConfig == nil}
	var connections sync.Map // net.Conn to the function that ends its tracking
	server := &http.Server{
		Handler:     kubernetes.NewHandler(d.gateway, options),
		ConnContext: gateway.WithConn,
		ReadTimeout: kubernetesIOTimeout, WriteTimeout: d.Timeout() + 2*kubernetesIOTimeout,
		IdleTimeout: kubernetesIdleTimeout, MaxHeaderBytes: maxKubernetesHeaderBytes,
		ErrorLog: slog.NewLogLogger(d.Log.Handler(), slog.LevelDebug),
		ConnState: func(conn net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew:
				connections.Store(conn, d.gateway.TrackConnection(abortCtx, gateway.Kubernetes))
			case http.StateClosed, http.StateHijacked:
				value, _ := connections.LoadAndDelete(conn)
				if done, ok := value.(func()); ok {
					done()
				}
			default:
			}
		},
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-ctx.Done()
		if server.Shutdown(abortCtx) != nil {
			_ = server.Close() // the gateway is exiting
		}
	})
	err := server.Serve(d.withTLS(admin.NewLimitListener(l, d.settings.maxConnections)))
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve Kubernetes clients: %w", err)
}
