//go:build unix

package clients

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	identity = "client under test"
	// maxBufferedLines limits the unread output of a driver.
	maxBufferedLines = 4096
	// maxLoggedLines limits the transcript that is logged when a scenario fails.
	maxLoggedLines = 40
)

// errorClasses has the errors whose class is always the same. Every response is checked against it.
var errorClasses = map[string]string{
	"not-acquired": "busy", "skipped": "busy", "missed": "busy",
	"lost": "lost", "broken": "lost", "time-limit": "lost", "not-held": "lost",
	"unavailable": "unavailable", "closed": "unavailable",
	"invalid": "invalid", "wrong-kind": "invalid", "already-held": "invalid", "unsupported": "invalid",
	"unauthenticated": "invalid", "forbidden": "invalid", "no-pool": "invalid",
}

// A driver is a subprocess that runs the client under test. Its methods must be called from the
// test goroutine, and they fail the test on error.
type driver struct {
	fixture    *fixture
	proxy      *proxy
	pid        int
	stdin      io.Writer
	lines      chan string // closed when standard output reaches EOF
	stderrFile string

	lastID     int
	unread     []Response
	transcript []string
}

// connect starts a driver and creates its client.
func (fx *fixture) connect(ttl time.Duration) *driver {
	fx.Helper()
	d := fx.startDriver()
	d.call(d.connectRequest(ttl))
	return d
}

func (d *driver) connectRequest(ttl time.Duration) Request {
	return Request{Op: "connect", Endpoints: d.proxy.endpoints, TTLMillis: ttl.Milliseconds(), Identity: identity}
}

// startDriver starts a driver. Each element of env adds a variable in the form NAME=VALUE.
func (fx *fixture) startDriver(env ...string) *driver {
	fx.Helper()
	d := &driver{fixture: fx, proxy: fx.startProxy(loopback), lines: make(chan string, maxBufferedLines)}
	d.stderrFile = filepath.Join(fx.TempDir(), "stderr")
	stderr, err := os.Create(d.stderrFile)
	fx.must(err)
	defer func() { fx.must(stderr.Close()) }()
	cmd := exec.CommandContext(fx.Context(), fx.command[0], fx.command[1:]...)
	cmd.Stderr, cmd.Env = stderr, append(cmd.Environ(), env...)
	// Use a process group so that signals also reach a driver started by a wrapper script.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	stdin, err := cmd.StdinPipe()
	fx.must(err)
	stdout, err := cmd.StdoutPipe()
	fx.must(err)
	fx.onHost(cmd.Start)
	d.pid, d.stdin = cmd.Process.Pid, stdin
	go d.read(stdout)
	fx.Cleanup(func() {
		for line := range d.lines {
			d.transcript = append(d.transcript, "← "+line)
		}
		err := cmd.Wait()
		if fx.Failed() {
			last := d.transcript[max(0, len(d.transcript)-maxLoggedLines):]
			fx.Logf("driver %d (%v):\n%s\n%s", d.pid, err, strings.Join(last, "\n"), d.stderr())
		}
	})
	return d
}

func (d *driver) read(stdout io.Reader) {
	defer close(d.lines)
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		d.lines <- lines.Text()
	}
}

// stderr returns the text that the driver has written to standard error so far.
func (d *driver) stderr() string {
	text, err := os.ReadFile(d.stderrFile)
	d.fixture.must(err)
	return string(text)
}

// awaitWarning waits until standard error contains text.
func (d *driver) awaitWarning(text string) {
	d.fixture.Helper()
	d.fixture.await("a warning with "+text, func() bool { return strings.Contains(d.stderr(), text) })
}

func (d *driver) signal(signal syscall.Signal) {
	d.fixture.Helper()
	d.fixture.must(syscall.Kill(-d.pid, signal))
}

// send sends a request and returns its ID without waiting for the response.
func (d *driver) send(r Request) int {
	d.fixture.Helper()
	d.lastID++
	r.ID = d.lastID
	line, err := json.Marshal(r)
	d.fixture.must(err)
	d.transcript = append(d.transcript, "→ "+string(line))
	_, err = d.stdin.Write(append(line, '\n'))
	d.fixture.must(err)
	return r.ID
}

func (d *driver) find(id int, event string) int {
	return slices.IndexFunc(d.unread, func(resp Response) bool { return resp.ID == id && resp.Event == event })
}

// next waits for the next event of the given type for request id. If event is empty, it waits for
// the response.
func (d *driver) next(id int, event string) Response {
	d.fixture.Helper()
	timeout := time.After(stepTimeout)
	for {
		if i := d.find(id, event); i >= 0 {
			resp := d.unread[i]
			d.unread = slices.Delete(d.unread, i, i+1)
			return resp
		}
		select {
		case line, ok := <-d.lines:
			if !ok {
				d.fixture.Fatal("driver exited unexpectedly")
			}
			d.receive(line)
		case <-timeout:
			d.fixture.Fatalf("timed out after %v waiting for a line with id %d and event %q", stepTimeout, id, event)
		}
	}
}

func (d *driver) receive(line string) {
	d.fixture.Helper()
	d.transcript = append(d.transcript, "← "+line)
	var resp Response
	d.fixture.must(json.Unmarshal([]byte(line), &resp))
	if class, ok := errorClasses[resp.Error]; ok && resp.Event == "" {
		checkEqual(d.fixture, "class of the error "+resp.Error, resp.Kind, class)
	}
	d.unread = append(d.unread, resp)
}

// drain receives the lines that the driver has written so far.
func (d *driver) drain() {
	d.fixture.Helper()
	for len(d.lines) > 0 {
		d.receive(<-d.lines)
	}
}

func (d *driver) wantSuccess(id int) Response {
	d.fixture.Helper()
	resp := d.next(id, "")
	if resp.Error != "" {
		d.fixture.Fatalf("request %d failed: %s: %s", id, resp.Error, resp.Message)
	}
	return resp
}

func (d *driver) wantError(id int, want string) {
	d.fixture.Helper()
	if resp := d.next(id, ""); resp.Error != want {
		d.fixture.Fatalf("request %d: got error %q (%s), want %q", id, resp.Error, resp.Message, want)
	}
}

func (d *driver) call(r Request) Response {
	d.fixture.Helper()
	return d.wantSuccess(d.send(r))
}

// items sends a request and returns its item events without their ID and event fields.
func (d *driver) items(r Request) (items []Response) {
	d.fixture.Helper()
	for id := d.call(r).ID; d.find(id, "item") >= 0; {
		item := d.next(id, "item")
		item.ID, item.Event = 0, ""
		items = append(items, item)
	}
	return items
}

func (d *driver) callWantError(r Request, want string) {
	d.fixture.Helper()
	d.wantError(d.send(r), want)
}

// held reports whether the client considers the hold valid. It fails the test if an ended hold
// still reports remaining validity.
func (d *driver) held(hold Response) bool {
	d.fixture.Helper()
	resp := d.call(Request{Op: "held", TargetID: hold.ID})
	if !resp.Held && resp.Valid {
		d.fixture.Fatalf("request %d: hold has ended but still reports remaining validity", hold.ID)
	}
	return resp.Held
}

func (d *driver) release(hold Response) {
	d.fixture.Helper()
	d.call(Request{Op: "release", TargetID: hold.ID})
}

func (d *driver) cancel(id int) {
	d.fixture.Helper()
	d.call(Request{Op: "cancel", TargetID: id})
	d.wantError(id, "cancelled")
}

func lock(names ...string) Request { return Request{Op: "lock", Names: names} }

func lease(name string, ttl time.Duration) Request {
	return Request{Op: "lease", Name: name, TTLMillis: ttl.Milliseconds()}
}

func nonBlocking(r Request) Request {
	r.WaitMillis = new(0)
	return r
}
