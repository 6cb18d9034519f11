package gatewaycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/internal/gateway/redis"
	"github.com/lockd/lockd/lockd"
)

const gatewayHelp = `Lets Redis lock libraries and Kubernetes leader election use lockd. Gateways are
stateless clients of the cluster, so several can serve the same locks.
Set --listen-redis, --listen-kubernetes or both.

A listen address without a host, such as 7379 or :7379, is on loopback. On any
other address, such as 0.0.0.0:7379, the gateway needs --tls-cert, and callers
need a credential or a client certificate. Nodes on other hosts must use TLS.
--insecure lifts these requirements.

The global flags (-e, --cacert, --cert, --credential-file, ...) configure the
connection to the cluster. With --cert or --credential-file, the gateway has its
own identity, and callers must authenticate even on loopback. A sidecar sets
--require-credential=false to give that identity to every local process.

SIGHUP reloads the TLS files. SIGTERM or SIGINT starts a graceful shutdown, and
a second signal stops the gateway immediately. Locks remain held in both cases.

OTEL_* variables configure the export of OpenTelemetry traces and metrics.

Examples:
lockd gateway --listen-redis 7379
lockd gateway -e n1,n2,n3 --cacert ca.pem --listen-kubernetes 7443 \
--cert billing.pem --key billing.key --require-credential=false
lockd gateway -e n1,n2,n3 --cacert ca.pem --listen-redis 0.0.0.0:7379 \
--cert gateway.pem --key gateway.key \
--tls-cert gateway.pem --tls-key gateway.key`

// The gateway's listeners. Each has a flag --listen-NAME.
const (
	listenerRedis      = "redis"
	listenerKubernetes = "kubernetes"
	listenerHTTP       = "http"
)

// Ports for listen addresses that have only a host.
const (
	defaultRedisPort      = "7379"
	defaultKubernetesPort = "7443"
)

// defaultPort returns the port of a listener whose address has only a host.
func defaultPort(listener string) string {
	return map[string]string{
		listenerRedis: defaultRedisPort, listenerKubernetes: defaultKubernetesPort,
		listenerHTTP: cmdline.DefaultGatewayHTTPPort,
	}[listener]
}

// Gateway returns the command "lockd gateway".
func Gateway(p *command.Program) *cli.Command {
	env := func(name string) []string { return []string{cmdline.Variable(name)} }
	text := func(name, value, usage string) cli.Flag {
		return &cli.StringFlag{Name: name, EnvVars: env(name), Value: value, Usage: usage}
	}
	return &cli.Command{
		Name: "gateway", Category: command.GroupCluster, Usage: "Serve locks to Redis and Kubernetes Lease clients",
		UsageText: "lockd gateway [flags]\nlockd gateway kubeconfig [flags]", Description: gatewayHelp,
		Flags: []cli.Flag{
			text("listen-redis", lockd.Off, "Listen `ADDRESS` for Redis clients, such as "+defaultRedisPort),
			text("listen-kubernetes", lockd.Off,
				"Listen `ADDRESS` for Kubernetes Lease clients, such as "+defaultKubernetesPort),
			text("listen-http", lockd.Off, "Listen `ADDRESS` for /health, /ready and /metrics, such as "+
				cmdline.DefaultGatewayHTTPPort+"; never uses TLS"),
			text("tls-cert", "", "Certificate `FILE` (PEM); enables TLS for Redis and Kubernetes clients"),
			text("tls-key", "", "Private key `FILE` (PEM) for --tls-cert"),
			text("tls-client-ca", "", "CA `FILE` (PEM); requires mTLS from Redis and Kubernetes clients"),
			&cli.BoolFlag{
				Name: "require-credential", EnvVars: env("require-credential"),
				Usage:       "Reject callers without a credential from the cluster's access rules",
				DefaultText: "true beyond loopback or with an identity, unless --tls-client-ca is set",
			},
			&cli.IntFlag{
				Name: "max-connections", EnvVars: env("max-connections"), Value: redis.DefaultMaxConnections,
				Usage: "Maximum `NUMBER` of connections for each protocol",
			},
			&cli.DurationFlag{
				Name: "drain-timeout", EnvVars: env("drain-timeout"), Value: lockd.DefaultDrainTimeout,
				Usage: "Maximum `DURATION` for completing requests during a shutdown",
			},
			text("log-level", "info", "Minimum `LEVEL` to log: debug, info, warn or error"),
			text("log-format", "text", "`FORMAT` of the log: text or json"),
		},
		Subcommands: []*cli.Command{kubeconfigCommand(p)},
		Action:      p.RawAction(runGateway),
	}
}

// gatewaySettings holds the validated flags of "lockd gateway".
type gatewaySettings struct {
	addresses      map[string]string // by listener name; only the listeners that are enabled
	tls            config.Values     // only the TLS files are set
	maxConnections int
	drainTimeout   time.Duration
	logLevel       slog.Level
	logFormat      string
}

func runGateway(ctx context.Context, c *command.Context) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	settings, err := parseSettings(c)
	if err != nil {
		return err
	}
	d := &gatewayDaemon{Context: c, settings: settings}
	return service.WithListenHint(d.run(ctx))
}

func parseSettings(c *command.Context) (*gatewaySettings, error) {
	keyword := func(name string) string { return strings.ToLower(strings.TrimSpace(c.Flags.String(name))) }
	s := &gatewaySettings{
		addresses: map[string]string{},
		tls: config.Values{
			TLSCert: c.Flags.String("tls-cert"), TLSKey: c.Flags.String("tls-key"),
			TLSClientCA: c.Flags.String("tls-client-ca"),
		},
		maxConnections: cmp.Or(c.Flags.Int("max-connections"), redis.DefaultMaxConnections),
		drainTimeout:   c.Flags.Duration("drain-timeout"),
		logFormat:      keyword("log-format"),
	}
	for _, name := range []string{listenerRedis, listenerKubernetes, listenerHTTP} {
		address, err := listenAddress(c, name)
		if err != nil {
			return nil, err
		}
		if address != "" {
			s.addresses[name] = address
		}
	}
	var err error
	s.logLevel, err = config.ParseLogLevel(keyword("log-level"))
	switch {
	case err != nil:
		return nil, c.UsageErrorf("%s: invalid level %q (use debug, info, warn or error)",
			c.FlagSource("log-level"), c.Flags.String("log-level"))
	case s.logFormat != "text" && s.logFormat != "json":
		return nil, c.UsageErrorf("%s: invalid format %q (use text or json)",
			c.FlagSource("log-format"), c.Flags.String("log-format"))
	case s.addresses[listenerRedis] == "" && s.addresses[listenerKubernetes] == "":
		return nil, c.UsageErrorf("no protocol to serve: use --listen-redis %s, --listen-kubernetes %s or both",
			defaultRedisPort, defaultKubernetesPort)
	case (s.tls.TLSCert == "") != (s.tls.TLSKey == ""):
		return nil, c.UsageErrorf("--tls-cert and --tls-key must be used together")
	case s.tls.TLSClientCA != "" && s.tls.TLSCert == "":
		return nil, c.UsageErrorf("%s requires --tls-cert and --tls-key", c.FlagSource("tls-client-ca"))
	case s.maxConnections < 0:
		return nil, c.UsageErrorf("%s must not be negative", c.FlagSource("max-connections"))
	case s.drainTimeout < 0:
		return nil, c.UsageErrorf("%s must not be negative", c.FlagSource("drain-timeout"))
	case c.IsOnCommandLine("log-level"):
	case c.Verbose:
		s.logLevel = slog.LevelDebug
	case c.Quiet:
		s.logLevel = slog.LevelError
	}
	return s, nil
}

// listenAddress returns the address of a listener as host:port, or "" if the listener is off.
func listenAddress(c *command.Context, listener string) (string, error) {
	flag := "listen-" + listener
	address, isTLS, err := cmdline.ParseListenAddress(c.Flags.String(flag), defaultPort(listener))
	switch {
	case err != nil || !isTLS:
	case listener == listenerHTTP:
		err = errors.New("this listener does not support TLS")
	case c.Flags.String("tls-cert") == "":
		err = fmt.Errorf("%q requires TLS; set --tls-cert or use %s", c.Flags.String(flag), address)
	}
	if err != nil {
		return "", c.UsageErrorf("%s: %v", c.FlagSource(flag), err)
	}
	return address, nil
}
