//go:build unix

package clients

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	identity   = "client under test"
	maxUnread  = 4096 // lines of a driver
	shownLines = 40   // of the exchange, when a scenario fails
)

// driver is the process of a client under test. Its methods are for the goroutine of the test, and fail the test.
type driver struct {
	s     *scene
	proxy *proxy
	pid   int
	stdin io.Writer
	lines chan string // closed at the end of the output

	lastID     int
	unclaimed  []Answer
	transcript []string
}

// connect starts a driver and makes its client.
func (s *scene) connect(ttl time.Duration) *driver {
	s.Helper()
	d := s.startDriver()
	d.call(d.connectRequest(ttl))
	return d
}

func (d *driver) connectRequest(ttl time.Duration) Request {
	return Request{Op: "connect", Endpoints: d.proxy.endpoints, TTLMillis: ttl.Milliseconds(), Identity: identity}
}

func (s *scene) startDriver() *driver {
	s.Helper()
	d := &driver{s: s, proxy: s.startProxy(), lines: make(chan string, maxUnread)}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(s.Context(), s.command[0], s.command[1:]...)
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // signals must also reach a driver behind a wrapper script
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	stdin, err := cmd.StdinPipe()
	s.must(err)
	stdout, err := cmd.StdoutPipe()
	s.must(err)
	s.must(cmd.Start())
	d.pid, d.stdin = cmd.Process.Pid, stdin
	go d.read(stdout)
	s.Cleanup(func() {
		for line := range d.lines {
			d.transcript = append(d.transcript, "← "+line)
		}
		err := cmd.Wait()
		if s.Failed() {
			last := d.transcript[max(0, len(d.transcript)-shownLines):]
			s.Logf("driver %d (%v):\n%s\n%s", d.pid, err, strings.Join(last, "\n"), &stderr)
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

func (d *driver) signal(signal syscall.Signal) {
	d.s.Helper()
	d.s.must(syscall.Kill(-d.pid, signal))
}

// send returns the id of the request, and does not wait for its answer.
func (d *driver) send(r Request) int {
	d.s.Helper()
	d.lastID++
	r.ID = d.lastID
	line, err := json.Marshal(r)
	d.s.must(err)
	d.transcript = append(d.transcript, "→ "+string(line))
	_, err = d.stdin.Write(append(line, '\n'))
	d.s.must(err)
	return r.ID
}

func (d *driver) find(id int, event string) int {
	return slices.IndexFunc(d.unclaimed, func(a Answer) bool { return a.ID == id && a.Event == event })
}

// next waits for the next such event of a request; with "" for its answer.
func (d *driver) next(id int, event string) Answer {
	d.s.Helper()
	limit := time.After(patience)
	for {
		if i := d.find(id, event); i >= 0 {
			a := d.unclaimed[i]
			d.unclaimed = slices.Delete(d.unclaimed, i, i+1)
			return a
		}
		select {
		case line, ok := <-d.lines:
			if !ok {
				d.s.Fatal("the driver has exited")
			}
			d.transcript = append(d.transcript, "← "+line)
			var a Answer
			d.s.must(json.Unmarshal([]byte(line), &a))
			d.unclaimed = append(d.unclaimed, a)
		case <-limit:
			d.s.Fatalf("waited %v for a line with id %d and event %q", patience, id, event)
		}
	}
}

func (d *driver) succeeds(id int) Answer {
	d.s.Helper()
	a := d.next(id, "")
	if a.Error != "" {
		d.s.Fatalf("request %d failed: %s: %s", id, a.Error, a.Message)
	}
	return a
}

func (d *driver) fails(id int, want string) {
	d.s.Helper()
	if a := d.next(id, ""); a.Error != want {
		d.s.Fatalf("request %d: got error %q (%s), want %q", id, a.Error, a.Message, want)
	}
}

func (d *driver) call(r Request) Answer {
	d.s.Helper()
	return d.succeeds(d.send(r))
}

func (d *driver) refused(r Request, want string) {
	d.s.Helper()
	d.fails(d.send(r), want)
}

// held reports whether the client considers a hold held. An ended hold must have no validity left.
func (d *driver) held(hold Answer) bool {
	d.s.Helper()
	a := d.call(Request{Op: "held", Of: hold.ID})
	if !a.Held && a.Valid {
		d.s.Fatalf("the hold of request %d has ended, but its validity has not", hold.ID)
	}
	return a.Held
}

func (d *driver) release(hold Answer) {
	d.s.Helper()
	d.call(Request{Op: "release", Of: hold.ID})
}

func (d *driver) cancel(id int) {
	d.s.Helper()
	d.call(Request{Op: "cancel", Of: id})
	d.fails(id, "cancelled")
}

func lock(names ...string) Request { return Request{Op: "lock", Names: names} }

func lease(name string, ttl time.Duration) Request {
	return Request{Op: "lease", Name: name, TTLMillis: ttl.Milliseconds()}
}

func try(r Request) Request {
	r.WaitMillis = new(0)
	return r
}
