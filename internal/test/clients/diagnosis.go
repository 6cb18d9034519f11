//go:build unix

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// connectAs starts a driver with the given value of LOCKD_IDENTITY, and sends a connect request
// with the given options. It returns the response.
func (fx *fixture) connectAs(variable, identity, program string) (*driver, Response) {
	fx.Helper()
	d := fx.startDriver("LOCKD_IDENTITY=" + variable)
	connect := d.connectRequest(longTTL)
	connect.Identity, connect.Program = identity, program
	return d, d.next(d.send(connect), "")
}

func identityAndProgram(fx *fixture) {
	holderOf := func(name, variable, identity, program string) client.Holder {
		d, resp := fx.connectAs(variable, identity, program)
		checkEqual(fx, name+": error", resp.Error, "")
		d.call(lock(name))
		return fx.holder(name)
	}
	longest := strings.Repeat("é", 512)
	checkEqual(fx, "identity from the variable", holderOf("variable", longest, "", "").Identity, longest)
	checkEqual(fx, "identity from a CRLF file", holderOf("spaces", " web\r", "", "").Identity, "web")

	h := holderOf("options", "ignored\x1b", "chosen", "billing")
	checkEqual(fx, "identity from the option", h.Identity, "chosen")
	checkEqual(fx, "program from the option", h.Origin.Program, "billing")

	h = holderOf("defaults", "", "", "")
	checkEqual(fx, "default program", h.Origin.Program, fx.driverProgram())
	pattern := "^" + regexp.QuoteMeta(fmt.Sprintf("%s:%d", h.Host, h.PID))
	// The driver shares the PID namespace of the test.
	if namespace, _ := os.Readlink("/proc/self/ns/pid"); runtime.GOOS == "linux" && namespace != "pid:[4026531836]" {
		pattern += "-[0-9a-f]{6}"
	}
	if !regexp.MustCompile(pattern + "$").MatchString(h.Identity) {
		fx.Fatalf("default identity %q does not match %s$", h.Identity, pattern)
	}
}

// driverProgram returns the base name of the driver's script, or of its executable if the command
// does not end with the name of a file.
func (fx *fixture) driverProgram() string {
	last := fx.command[len(fx.command)-1]
	if _, err := os.Stat(last); err == nil {
		return filepath.Base(last)
	}
	return filepath.Base(fx.command[0])
}

func invalidIdentity(fx *fixture) {
	tooLong := strings.Repeat("é", 512) + "x"
	for _, c := range []struct{ variable, identity, program, want string }{
		{variable: tooLong, want: "lockd_identity"},
		{variable: "web\x1b[2J", want: "lockd_identity"},
		{variable: "web\xff", want: "lockd_identity"},
		{identity: tooLong, want: "identity"},
		{program: strings.Repeat("é", 129), want: "program"},
	} {
		_, resp := fx.connectAs(c.variable, c.identity, c.program)
		if resp.Error == "" || !strings.Contains(strings.ToLower(resp.Message), c.want) ||
			strings.Contains(resp.Message, "\x1b") {
			fx.Fatalf("%.20q: got error %q, want an error without control characters that names %s",
				c, resp.Message, c.want)
		}
	}
}

// connectWithAccounts starts a cluster with access rules. The driver authenticates as "billing" and
// otherClient as "ops".
func (fx *fixture) connectWithAccounts() *driver {
	fx.Helper()
	credential := func(account string) []byte { return []byte("the credential of " + account) }
	rules := []byte("identities:\n")
	for _, account := range []string{"billing", "ops"} {
		rules = fmt.Appendf(rules,
			"  %s:\n    credentials: [%v]\n    may: [{ hold: \"\", watch: \"\", break: \"\" }]\n",
			account, access.HashOf(credential(account)))
	}
	file := filepath.Join(fx.TempDir(), "access.yaml")
	fx.must(os.WriteFile(file, rules, 0o600))
	fx.startCluster(1, file)
	fx.connectOther(client.Config{Program: "console", Credential: credential("ops")})

	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.Credential = string(credential("billing"))
	d.call(connect)
	return d
}

// nextChange returns the next event of the given kind from a watch, and skips all others.
func (d *driver) nextChange(watch int, kind string) Response {
	d.fixture.Helper()
	for {
		if change := d.next(watch, "change"); change.Kind == kind {
			return change
		}
	}
}

func originOfOtherClient(fx *fixture) {
	d := fx.connectWithAccounts()
	span := trace.SpanContext{}.WithTraceID(trace.TraceID{0: 0xab, 15: 1}).WithSpanID(trace.SpanID{1})
	_, err := fx.otherClient.Lock(trace.ContextWithSpanContext(fx.stepContext(), span), "traced")
	fx.must(err)
	fx.lockAsOther("untraced")
	for name, traceID := range map[string]string{"traced": span.TraceID().String(), "untraced": ""} {
		want := Origin{Program: "console", Account: "ops", TraceID: traceID}
		checkEqual(fx, name+": origin of the holder", d.call(Request{Op: "holder", Name: name}).Origin, want)
		watch := d.send(Request{Op: "watch", Name: name, Current: true})
		checkEqual(fx, name+": origin in the event", d.nextChange(watch, "granted").Origin, want)
	}
}

func livenessIsOptIn(fx *fixture) {
	d := fx.connect(longTTL)
	_, err := fx.otherClient.AcquireLease(fx.stepContext(), "a", time.Hour)
	fx.must(err)
	plain, withLiveness := Request{Op: "holder", Name: "a"}, Request{Op: "holder", Name: "a", Liveness: true}
	checkEqual(fx, "state of a lease", d.call(withLiveness).State, "lease")

	// The proxy replaces the liveness, so that the durations are exact.
	reply := func(l wire.Liveness) filter {
		return func(_ *proxyConn, m wire.Message) wire.Message {
			if reply, ok := m.(*wire.LockReply); ok {
				reply.Lock.Holders[0].Liveness = l
			}
			return m
		}
	}
	d.proxy.setFilter(reply(wire.Liveness{
		State: locktypes.Disconnected, KeepAliveAge: 4 * time.Second, DisconnectedFor: 3 * time.Second,
		ExpiresIn: 11500 * time.Millisecond,
	}))
	checkEqual(fx, "liveness", d.call(withLiveness).Liveness, Liveness{"disconnected", 4000, 3000, 11500})
	checkEqual(fx, "liveness without the option", d.call(plain).Liveness, Liveness{})
	d.proxy.setFilter(reply(wire.Liveness{}))
	checkEqual(fx, "unreported liveness", d.call(withLiveness).Liveness, Liveness{State: "unknown"})
}

// breakAsOperator breaks a hold of lock "a", and returns the details that the client must report.
func (fx *fixture) breakAsOperator(token uint64, opts client.BreakOptions) Operator {
	fx.Helper()
	opts.By, opts.Reason = "alice", "stuck since 02:00"
	fx.must(fx.otherClient.Break(fx.stepContext(), "a", token, opts))
	return Operator{By: opts.By, ByAccount: "ops", Reason: opts.Reason}
}

func breakDetails(fx *fixture) {
	d := fx.connectWithAccounts()
	watch := d.send(Request{Op: "watch", Name: "a", Current: true})
	d.nextChange(watch, "current")
	hold := d.call(lock("a"))
	waiter := d.send(lock("a"))
	fx.awaitLock("a", 1, 1)
	checkEqual(fx, "break of an intact hold", d.call(Request{Op: "holder", Name: "a"}).Operator, Operator{})

	want := fx.breakAsOperator(hold.Token, client.BreakOptions{Grace: time.Hour})
	checkEqual(fx, "pending break", d.call(Request{Op: "holder", Name: "a"}).Operator, want)
	checkEqual(fx, "breaking event", d.nextChange(watch, "breaking").Operator, want)
	fx.breakAsOperator(hold.Token, client.BreakOptions{Now: true})
	checkEqual(fx, "error of the holder", d.next(hold.ID, "lost").Operator, want)
	checkEqual(fx, "ended event", d.nextChange(watch, "ended").Operator, want)
	next := d.wantSuccess(waiter)
	checkEqual(fx, "previous hold of a waiter", next.Previous, "broken")

	fx.breakAsOperator(next.Token, client.BreakOptions{Now: true})
	checkEqual(fx, "error after an immediate break", d.next(next.ID, "lost").Operator, want)
	checkEqual(fx, "previous hold of an idle lock", d.call(lock("a")).Previous, "broken")
}

func leaseBreakDetails(fx *fixture) {
	d := fx.connectWithAccounts()
	intact, hold := d.call(lease("intact", longTTL)), d.call(lease("a", longTTL))
	renew := func(hold Response, ttl time.Duration, wantError string, want Operator) {
		fx.Helper()
		resp := d.next(d.send(Request{Op: "renew", TargetID: hold.ID, TTLMillis: ttl.Milliseconds()}), "")
		checkEqual(fx, "error", resp.Error, wantError)
		checkEqual(fx, "break", resp.Operator, want)
	}
	want := fx.breakAsOperator(hold.Token, client.BreakOptions{Grace: time.Hour})
	renew(hold, longTTL, "", want)
	renew(intact, longTTL, "", Operator{})
	renew(hold, 2*time.Hour, "broken", want)

	// A process that has only the reference receives the details after the lease has ended.
	fx.breakAsOperator(hold.Token, client.BreakOptions{Now: true})
	fx.awaitLock("a", 0, 0)
	d.proxy.reset(passAll)
	renew(d.call(Request{Op: "adopt", Ref: hold.Ref}), longTTL, "not-held", want)
}
