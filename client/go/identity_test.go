package client_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/client/go"
)

// firstHolder returns the oldest holder of a lock.
func firstHolder(t *testing.T, c *client.Client, name string) client.Holder {
	t.Helper()
	return mustGet[client.LockInfo](t)(c.Get(t.Context(), name)).Holders[0]
}

func TestIdentityPrecedence(t *testing.T) {
	host := mustGet[string](t)(os.Hostname())
	for _, test := range []struct{ config, variable, want string }{
		{"", "", regexp.QuoteMeta(fmt.Sprint(host, ":", os.Getpid())) + "(-[0-9a-f]{6})?"},
		{"", " pod 1\r", "pod 1"},
		{"chosen", "ignored\x1b", "chosen"},
		{"a\xffb", "", "a\uFFFDb"},
	} {
		t.Setenv("LOCKD_IDENTITY", test.variable)
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c := env.newClient("a", func(c *client.Config) { c.Identity = test.config })
			mustLock(t, c, "x")
			if got := firstHolder(t, c, "x").Identity; !regexp.MustCompile("^" + test.want + "$").MatchString(got) {
				t.Errorf("%+v: got identity %q", test, got)
			}
		})
	}
}

func TestInvalidIdentityVariableIsRejected(t *testing.T) {
	messages := map[string]string{
		strings.Repeat("x", 1025): "LOCKD_IDENTITY is too long (1025 bytes, maximum 1024)",
		"a\x1b[2J":                "contains a control character",
	}
	if runtime.GOOS != "windows" { // there, variables are UTF-16
		messages["a\xff"] = "not valid UTF-8"
	}
	for variable, want := range messages {
		t.Setenv("LOCKD_IDENTITY", variable)
		_, err := client.New(client.Config{Endpoints: []string{"n1:7400"}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got error %v, want %s", err, want)
		}
	}
}

func TestInvalidProgram(t *testing.T) {
	const want = "Config.Program is too long (257 bytes, maximum 256)"
	_, err := client.New(client.Config{Endpoints: []string{"n1:7400"}, Program: strings.Repeat("x", 257)})
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("New: got %v, want %s", err, want)
	}
}

// TestOrigin checks that the program and the trace ID reach a holder, a lease and a waiter.
func TestOrigin(t *testing.T) {
	executable := filepath.Base(mustGet[string](t)(os.Executable()))
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b", func(c *client.Config) { c.Program = "billing" })
		span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1, 2}, SpanID: trace.SpanID{3}})
		ctx, traceID := trace.ContextWithSpanContext(t.Context(), span), span.TraceID().String()
		mustLock(t, a, "untraced")
		mustGet[*client.Lock](t)(a.Lock(ctx, "traced"))
		mustGet[*client.Lease](t)(b.AcquireLease(ctx, "lease", time.Hour))
		for name, want := range map[string]client.Origin{
			"untraced": {Program: executable},
			"traced":   {Program: executable, TraceID: traceID},
			"lease":    {Program: "billing", TraceID: traceID},
		} {
			if got := firstHolder(t, a, name).Origin; got != want {
				t.Errorf("%s: got origin %+v, want %+v", name, got, want)
			}
		}
		go func() { _, _ = b.Lock(ctx, "traced") }() // ends with the test
		time.Sleep(time.Second)
		got := mustGet[client.LockInfo](t)(a.Get(ctx, "traced")).Waiters[0].Origin
		if want := (client.Origin{Program: "billing", TraceID: traceID}); got != want {
			t.Errorf("waiter: got origin %+v, want %+v", got, want)
		}
	})
}

// TestBreakWithLongIdentity checks that the default operator name fits its limit, which is lower
// than the limit of an identity.
func TestBreakWithLongIdentity(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a", func(c *client.Config) { c.Identity = strings.Repeat("€", 300) })
		must(t, c.Break(t.Context(), "x", mustLock(t, c, "x").Token(), client.BreakOptions{Grace: time.Hour}))
		if got, want := firstHolder(t, c, "x").Broken.By, strings.Repeat("€", 85); got != want {
			t.Errorf("got operator %q, want %q", got, want)
		}
	})
}
