package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

// Config configures a [Client]. Only Endpoints is required. [ConfigFromEnv] returns a Config for
// the environment variables.
type Config struct {
	// Endpoints lists the client addresses (host:port) of one or more nodes. The client discovers
	// the remaining nodes automatically.
	Endpoints []string

	// Prefer selects the kind of node that the client connects to: the leader or a learner. If no
	// such node is reachable, the client uses any other node. The default is [PreferLeader].
	Prefer Preference

	// TTL is the time to live of the default session. If the cluster receives no keepalive within
	// the TTL, it releases the session's locks. TTL must be between 1 second and 10 minutes. If
	// zero, [DefaultTTL] is used.
	TTL time.Duration

	// Grace is the disconnect grace period of the default session. If it is not zero, the cluster
	// releases the session's locks when the client has been disconnected for that period. This
	// frees the locks of a crashed client sooner, but the client also loses its locks after a
	// shorter outage. Grace must be zero or between 1 second and TTL.
	Grace time.Duration

	// Identity is a human-readable name that is shown as the holder of this client's locks. It is
	// not used for authentication. The maximum length is 1024 bytes.
	//
	// The default is the environment variable LOCKD_IDENTITY, or "hostname:pid" if that is empty.
	// Containers often share both, so in a container a random suffix follows, as in "web:1-3fa9c2".
	// [New] returns an error if the variable is too long, is not UTF-8 or has a control character.
	Identity string

	// Program is the program name that is shown next to the identity. The maximum length is 256
	// bytes. The default is the base name of the executable. Command-line arguments are never sent.
	Program string

	// TLS enables TLS if it is not nil. If its ServerName is empty, the host of each endpoint is
	// used.
	TLS *tls.Config

	// CAFile is a PEM file with the CAs that the nodes' certificates are verified against. CertFile
	// and KeyFile are PEM files with the client's certificate and private key, and must be set
	// together. Any of them enables TLS, and replaces the corresponding setting in TLS.
	//
	// The client reads the files again for every new connection, so certificates can be renewed
	// without a restart. If that fails or takes more than 100 ms, it uses the previous content.
	CAFile, CertFile, KeyFile string

	// Credential authenticates the client to the cluster.
	Credential []byte

	// CredentialFile is a file that contains the credential, as an alternative to Credential. Like
	// CertFile, it is read again for every new connection. Surrounding white space is ignored.
	CredentialFile string

	// Insecure lets the client send its credential without TLS to a node on another host. It does
	// not turn off TLS or the verification of certificates. The environment variable LOCKD_INSECURE
	// has the same effect, even if the Config is not from [ConfigFromEnv].
	//
	// Otherwise, a client with a credential and without TLS connects only to loopback addresses. A
	// connection from Dial is accepted unless it is plain TCP to another host.
	Insecure bool

	// Dial opens a connection to a node. If nil, the client dials TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// RequestTimeout is the timeout for a single attempt of a request that does not use a session,
	// such as a read or a lease renewal. After a timeout, the client retries on another node until
	// the call's context is canceled. If zero, [DefaultRequestTimeout] is used.
	RequestTimeout time.Duration

	// Logger receives messages about lost connections and sessions. If nil, they are discarded. The
	// client logs in order on a background goroutine. It queues up to 1,024 messages, drops any
	// more, and reports their number in a warning.
	//
	// Some warnings go to [slog.Default] if Logger is nil: a request that waits for itself, an
	// unconfirmed release, a lock that is still held at Close, and a leader's unreported error.
	Logger *slog.Logger

	// OnUnreachable is called while the client cannot connect to any node: after 2 seconds, after
	// 15 seconds, and then once per minute. It receives the duration of the outage and the error of
	// each address. Calls are queued like the messages of Logger. If nil, the client logs a warning
	// to Logger, or to [slog.Default] if Logger is also nil.
	OnUnreachable func(elapsed time.Duration, err error)

	// TracerProvider and MeterProvider receive the client's spans and metrics. If nil, the global
	// OpenTelemetry providers are used.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider

	// Suspended, if not nil, returns the total time that the host has spent in system sleep. The
	// monotonic clock does not count that time, so the client adds it when it checks whether a lock
	// has expired. Only the difference between two results matters. Most programs leave Suspended
	// nil. The function is part of the client's clock, so it must not block.
	//
	// By default, the client measures system sleep on Linux and macOS by comparing two system
	// clocks. On other platforms, it detects system sleep no later than the next response from the
	// cluster.
	Suspended func() time.Duration
}

// Default values for [Config].
const (
	DefaultTTL            = 15 * time.Second
	DefaultRequestTimeout = 5 * time.Second

	maxCredentialLen = 8192
)

// Validate checks the configuration. The returned error describes every invalid field.
func (c *Config) Validate() error {
	var errs []error
	if len(c.Endpoints) == 0 {
		errs = append(errs,
			errors.New("client: Config.Endpoints is empty: set the address of at least one node (default port 7400)"))
	}
	for i, e := range c.Endpoints {
		if _, _, err := net.SplitHostPort(e); err != nil {
			if hint := netaddr.BracketHint(e); hint != "" {
				err = fmt.Errorf("%w (%s)", err, hint)
			}
			errs = append(errs, fmt.Errorf("client: Config.Endpoints[%d] %q is not host:port: %w", i, e, err))
		}
	}
	if err := c.Prefer.validate(); err != nil {
		errs = append(errs, err)
	}
	if c.RequestTimeout < 0 {
		errs = append(errs, fmt.Errorf("client: Config.RequestTimeout %v is negative", c.RequestTimeout))
	}
	if len(c.Credential) > maxCredentialLen {
		errs = append(errs, fmt.Errorf("client: Config.Credential is too long (%d bytes, maximum %d)",
			len(c.Credential), maxCredentialLen))
	}
	if len(c.Credential) > 0 && c.CredentialFile != "" {
		errs = append(errs, errors.New("client: Config.Credential and Config.CredentialFile are both set"))
	}
	if (c.CertFile == "") != (c.KeyFile == "") {
		errs = append(errs, errors.New("client: Config.CertFile and Config.KeyFile must be set together"))
	}
	if len(c.Program) > maxProgramLen {
		errs = append(errs, fmt.Errorf("client: Config.Program is too long (%d bytes, maximum %d)",
			len(c.Program), maxProgramLen))
	}
	s := SessionConfig{TTL: c.TTL, Grace: c.Grace, Identity: c.Identity}
	return errors.Join(append(errs, s.validate("Config"))...)
}
