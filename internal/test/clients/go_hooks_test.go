//go:build unix

package clients_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/clients"
)

// blockingHooks is the application code of the Go driver that blocks forever. It is also a log
// writer and a span exporter.
type blockingHooks struct {
	connect clients.Request
	names   []string
	armed   atomic.Bool
}

// install adds the hooks that the connect request selects to config.
func (h *blockingHooks) install(connect clients.Request, config *client.Config) {
	h.connect, h.names = connect, []string{connect.Block}
	switch connect.Block {
	case "logger":
		config.Logger = slog.New(slog.NewTextHandler(h, &slog.HandlerOptions{Level: slog.LevelDebug}))
	case "callbacks":
		h.names = []string{"OnUnreachable", "Events", "OnQueued", "OnBreak", "Lost", "AfterFunc"}
		config.OnUnreachable = func(time.Duration, error) { h.enter("OnUnreachable") }
	case "exporter":
		config.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSyncer(h))
	case "resolver":
		config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			h.enter("resolver")
			return new(net.Dialer).DialContext(ctx, "tcp", strings.Replace(address, "localhost", "127.0.0.1", 1))
		}
	}
}

// arm implements the block operation.
func (h *blockingHooks) arm(r clients.Request, c *client.Client) {
	h.armed.Store(true)
	if h.hasCallbacks() {
		go c.Session().Events()(func(client.SessionEvent) bool {
			h.enter("Events")
			return true
		})
	}
	for _, name := range h.names {
		write(r, clients.Response{Event: "item", Name: name}, nil)
	}
}

func (h *blockingHooks) hasCallbacks() bool { return h.connect.Block == "callbacks" }

func (h *blockingHooks) enter(name string) {
	if h.armed.Load() {
		write(h.connect, clients.Response{Event: "blocked", Name: name}, nil)
		select {}
	}
}

// enterCallback is like enter, for a callback that the driver registers in every scenario.
func (h *blockingHooks) enterCallback(name string) {
	if h.hasCallbacks() {
		h.enter(name)
	}
}

func (h *blockingHooks) Write(line []byte) (int, error) {
	h.enter("logger")
	return len(line), nil
}

func (h *blockingHooks) ExportSpans(context.Context, []sdktrace.ReadOnlySpan) error {
	h.enter("exporter")
	return nil
}

func (*blockingHooks) Shutdown(context.Context) error { return nil }
