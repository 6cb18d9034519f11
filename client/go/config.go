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
)

// Config configures a [Client]. Only Endpoints is required.
type Config struct {
	// Endpoints lists the client addresses (host:port) of one or more nodes. The client discovers
	// the remaining nodes automatically.
	Endpoints []string

	// Prefer selects the nodes that the client connects to while they are reachable. The default is
	// [PreferLeader].
	Prefer Preference

	// TTL is the time to live of the default session. If the cluster receives no keepalive for this
	// long, it releases the session's locks. TTL must be between 1 second and 10 minutes. If zero,
	// [DefaultTTL] is used.
	TTL time.Duration

	// Grace is the disconnect grace period of the default session. If it is not zero, the cluster
	// releases the session's locks this long after its connection breaks. This frees the locks of a
	// crashed client sooner, at the cost of a shorter validity deadline. Grace must be zero or
	// between 1 second and TTL.
	Grace time.Duration

	// Identity is a human-readable name that is shown as the holder of this client's locks. It is
	// not used for authentication. The default is "hostname:pid".
	Identity string

	// TLS enables TLS if it is not nil. If its ServerName is empty, the host of each endpoint is
	// used.
	TLS *tls.Config

	// Credential authenticates the client to the cluster.
	Credential []byte

	// Dial opens a connection to a node. If nil, the client dials TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// RequestTimeout is the timeout for a single attempt of a request that does not use a session,
	// such as a read or a lease renewal. After a timeout, the client retries on another node until
	// the call's context is canceled. If zero, [DefaultRequestTimeout] is used.
	RequestTimeout time.Duration

	// Logger receives messages about lost connections and sessions. If nil, nothing is logged.
	Logger *slog.Logger

	// TracerProvider and MeterProvider receive the client's spans and metrics. If nil, the global
	// OpenTelemetry providers are used.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider

	// Suspended returns the total time that the host has spent suspended, and that the monotonic
	// clock did not count, since an arbitrary fixed point.
	//
	// If nil, the client compares CLOCK_BOOTTIME with CLOCK_MONOTONIC on Linux. On other platforms
	// it detects a suspend only when it next receives the cluster time.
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
		errs = append(
			errs,
			errors.New("client: Config.Endpoints is empty: set the address of at least one node (default port 7400)"),
		)
	}
	for i, e := range c.Endpoints {
		if _, _, err := net.SplitHostPort(e); err != nil {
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
		errs = append(
			errs,
			fmt.Errorf("client: Config.Credential is too long (%d bytes, maximum %d)", len(c.Credential),
				maxCredentialLen),
		)
	}
	s := SessionConfig{TTL: c.TTL, Grace: c.Grace, Identity: c.Identity}
	return errors.Join(append(errs, s.validate("Config"))...)
}
