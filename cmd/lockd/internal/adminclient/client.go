package adminclient

import (
	"context"
	"crypto/tls"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// A Flag is the value of a command line flag, together with its origin.
type Flag[T any] struct {
	Value         T
	IsSet         bool // set on the command line or in the environment
	OnCommandLine bool
}

// Options configure a Client. All function fields are required.
type Options struct {
	Endpoints     Flag[[]string] // client addresses, with ports
	HTTP          Flag[string]   // address of an HTTP port
	Timeout       time.Duration  // for one request
	HasClientCert bool
	Insecure      bool // secrets may cross a network in plaintext

	// ClientConfig, Connect and Disconnect create and close connections to client ports.
	ClientConfig func() (client.Config, error)
	Connect      func(options ...func(*client.Config)) (*client.Client, error)
	Disconnect   func(context.Context, *client.Client) error

	// TLSConfig and Credential return nil if the user has not configured them. They are called only
	// when needed, so that an unreadable file does not fail a request that works without it.
	TLSConfig  func() (*tls.Config, error)
	Credential func() ([]byte, error)

	Logf        func(format string, args ...any)
	UsageErrorf func(format string, args ...any) error
}

// A Client selects a node and sends requests to its HTTP port. Each run of a lockd command creates
// its own Client.
type Client struct {
	Options

	// LocalHTTP is the HTTP address in the local node's settings. If it is empty, the environment
	// or the default applies.
	LocalHTTP string

	// SendsGossipKey is true if the request contains a gossip key, which is protected like a
	// credential.
	SendsGossipKey bool

	Target    *Target   // nil until a node is selected
	Probes    ProbeList // nil until the endpoints are contacted
	fallbacks []*Target // other nodes that qualify, best first
}
