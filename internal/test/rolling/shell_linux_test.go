package rolling

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// A shell runs the command lines of one scenario and records the results. It uses one binary as the
// CLI and a possibly different binary for the nodes.
type shell struct {
	*fleet
	pairing
	// term is the Raft term of the most recently started node.
	term            uint64
	startTime       time.Time
	env             []string
	identityPattern *regexp.Regexp // matches a default client identity, host:pid
	pids            []string       // IDs of the recorded processes, in order
	runCounts       map[string]int // number of runs of each command line
	// ignoredFields lists the JSON fields of the current step whose values are not recorded.
	ignoredFields []string
	results       transcript
}

// newShell returns a shell whose lockd command is the CLI of p. Its commands go to node n1, which
// is not started yet.
func newShell(t *testing.T, p pairing) *shell {
	t.Helper()
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	s := &shell{
		fleet: newFleet(t, 0, false), pairing: p, startTime: time.Now(),
		runCounts:       map[string]int{},
		identityPattern: regexp.MustCompile(`\b` + regexp.QuoteMeta(host) + `:\d+(-[0-9a-f]{6})?`),
	}
	if err := os.Symlink(p.cli.path, filepath.Join(s.dir, "lockd")); err != nil {
		t.Fatal(err)
	}
	m := s.add("n1")
	s.env = []string{
		"PATH=" + s.dir + ":" + os.Getenv("PATH"), "HOME=" + s.dir, "LOCKD_TIMEOUT=1m",
		"LOCKD_ENDPOINTS=" + m.clientAddr(), "LOCKD_HTTP=" + m.httpAddr(),
		"NODE=" + m.clientAddr(), "CLOSED=" + m.address("7398"),
		// $HOLD is a command that saves its environment, prints its token and runs until its input
		// ends.
		`HOLD=env -0 >env.$LOCKD_TOKEN; echo $LOCKD_TOKEN; read line; exit 0`,
	}
	return s
}

// serve starts a node with additional flags and waits until it is ready.
func (s *shell) serve(m *machine, flags ...string) {
	s.t.Helper()
	m.binaryPath, m.flags = s.server.path, append(m.flags, flags...)
	s.fleet.start(m)
	s.awaitReady(m)
	var status lockd.NodeStatus
	s.await("the status of "+m.name, func() error { return s.get(m, "/status", &status) })
	s.term = status.Term
}

// serveInMemory starts n1 as a development node.
func (s *shell) serveInMemory(flags ...string) {
	s.t.Helper()
	m := s.machines[0]
	m.flags = []string{
		"--dev", "--name", m.name, "--listen-client", m.clientAddr(), "--listen-raft", m.address("7401"),
		"--listen-http", m.httpAddr(),
	}
	s.serve(m, flags...)
}

// setVariable sets a variable for later command lines.
func (s *shell) setVariable(name, value string) {
	s.env = append(s.env, name+"="+strings.TrimSpace(value))
}

// writeFile creates a file in the working directory.
func (s *shell) writeFile(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// variable returns the value of a variable that was set earlier.
func (s *shell) variable(name string) (value string) {
	for _, v := range s.env {
		if rest, ok := strings.CutPrefix(v, name+"="); ok {
			value = rest
		}
	}
	return value
}

// stepName returns a unique name for one run of a command line.
func (s *shell) stepName(line string) string {
	if s.runCounts[line]++; s.runCounts[line] > 1 {
		return fmt.Sprintf("%s (run %d)", line, s.runCounts[line])
	}
	return line
}

// command returns an exec.Cmd that runs line. /bin/sh replaces itself with the command, so the
// process ID belongs to the command and not to the shell.
func (s *shell) command(line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*stepTimeout)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", "exec "+line)
	cmd.Dir, cmd.Env = s.dir, s.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL} // no terminal
	return cmd
}

// A process is a command that runs in the background.
type process struct {
	s      *shell
	step   string
	cmd    *exec.Cmd
	stdin  io.Closer
	stdout *bufio.Reader
}

// start starts a command in the background.
func (s *shell) start(line string) *process {
	s.t.Helper()
	p := &process{s: s, step: s.stepName(line), cmd: s.command(line)}
	check := func(err error) {
		if err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
	}
	stderr, err := os.CreateTemp(s.dir, "stderr")
	check(err)
	stdout, err := p.cmd.StdoutPipe()
	check(err)
	p.stdin, err = p.cmd.StdinPipe()
	check(err)
	p.cmd.Stderr, p.stdout = stderr, bufio.NewReader(stdout)
	check(p.cmd.Start())
	check(stderr.Close())
	s.pids = append(s.pids, strconv.Itoa(p.cmd.Process.Pid))
	s.t.Cleanup(func() {
		if p.cmd.ProcessState == nil {
			_ = p.cmd.Wait() // killed when the test's context is canceled
		}
		if text := testcluster.LogTail(stderr.Name()); s.t.Failed() && text != "" {
			s.t.Logf("%s: %s", p.step, text)
		}
	})
	return p
}

// run runs a command, records its exit code and output, and returns the output. For the JSON fields
// in ignoredFields, only the type is recorded.
func (s *shell) run(line string, ignoredFields ...string) string {
	s.t.Helper()
	p := s.start(line)
	_ = p.stdin.Close()
	out := p.wait()
	s.ignoredFields = ignoredFields
	s.recordOutput(p.step, out)
	s.ignoredFields = nil
	return out
}

// recordExitCodes runs commands whose output is for humans, and records only their exit codes.
func (s *shell) recordExitCodes(lines ...string) {
	s.t.Helper()
	for _, line := range lines {
		s.start(line).finish()
	}
}

// retryUntilSuccess retries a command until it succeeds. It records nothing.
func (s *shell) retryUntilSuccess(line string) {
	s.t.Helper()
	s.await(line, func() error {
		if out, err := s.command("sh -c '" + line + "'").CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// awaitLock waits until a lock meets a condition. It polls without starting a process.
func (s *shell) awaitLock(name, description string, condition func(client.LockInfo) bool) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
	defer cancel()
	c, err := client.New(client.Config{Endpoints: clientAddrs(s.machines)})
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = c.Close(ctx) }() // the client has no session to close
	s.await(name+" "+description, func() error {
		l, err := c.Get(ctx, name)
		if err == nil && !condition(l) {
			err = fmt.Errorf("the lock is %+v", l)
		}
		return err
	})
}

// awaitWaiters waits until a lock has n waiters.
func (s *shell) awaitWaiters(name string, n int) {
	s.t.Helper()
	s.awaitLock(name, fmt.Sprintf("has %d waiters", n), func(l client.LockInfo) bool { return l.Waiting == n })
}

// hold starts a lock or elect command line with $HOLD as its command, and waits for the grant.
func (s *shell) hold(line string) *process {
	s.t.Helper()
	return s.start(line + ` -c "$HOLD"`).awaitGrant()
}

// ownSession is the placeholder that is recorded for LOCKD_SESSION if the variable matches the
// holder's session in the output of "lockd show".
const ownSession = "<session of the holder>"

// awaitGrant waits until $HOLD runs, records its environment and sets $TOKEN and $SESSION from it.
func (p *process) awaitGrant() *process {
	s := p.s
	s.t.Helper()
	b, err := os.ReadFile(filepath.Join(s.dir, "env."+p.readLine()))
	if err != nil {
		s.t.Fatal(err)
	}
	env := map[string]string{}
	for v := range strings.SplitSeq(strings.TrimSuffix(string(b), "\x00"), "\x00") {
		name, value, _ := strings.Cut(v, "=")
		env[name] = value
	}
	s.setVariable("TOKEN", env["LOCKD_TOKEN"])
	s.setVariable("SESSION", env["LOCKD_SESSION"])
	name, _, _ := strings.Cut(env["LOCKD_LOCK"], "\n")
	if env["LOCKD_SESSION"] == s.sessionOf(name, env["LOCKD_TOKEN"]) {
		env["LOCKD_SESSION"] = ownSession
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		// Skip $SESSION. It is a copy of an earlier LOCKD_SESSION, which is already recorded.
		if name != "SESSION" {
			s.record(p.step, "$"+name, env[name])
		}
	}
	return p
}

// sessionOf returns the session that "lockd show" reports for the hold with the given token.
func (s *shell) sessionOf(name, token string) string {
	s.t.Helper()
	var lock struct {
		Holders []struct {
			Token   json.Number
			Session string
		}
	}
	out, err := s.command("lockd show -o json '" + name + "'").Output()
	if err == nil {
		err = json.Unmarshal(out, &lock)
	}
	for _, h := range lock.Holders {
		if h.Token.String() == token {
			return h.Session
		}
	}
	s.t.Fatalf("LOCKD_TOKEN=%s does not hold %s: %s, %v", token, name, out, err)
	return ""
}

// readLine returns the next line of output.
func (p *process) readLine() string {
	p.s.t.Helper()
	line, err := p.stdout.ReadString('\n')
	if err != nil {
		p.s.t.Fatalf("%s: read output: %v", p.step, err)
	}
	return strings.TrimSuffix(line, "\n")
}

// recordLine records the next line of output.
func (p *process) recordLine() {
	p.s.t.Helper()
	p.s.recordOutput(p.s.stepName(p.step+" | line"), p.readLine())
}

// recordObject records the next JSON object of the output, which may span lines.
func (p *process) recordObject() {
	p.s.t.Helper()
	text := p.readLine()
	for !json.Valid([]byte(text)) {
		text += p.readLine()
	}
	p.s.recordOutput(p.s.stepName(p.step+" | object"), text)
}

// wait records the exit code and returns the remaining output.
func (p *process) wait() string {
	p.s.t.Helper()
	out, err := io.ReadAll(p.stdout)
	if waitErr := p.cmd.Wait(); err != nil || p.cmd.ProcessState == nil {
		p.s.t.Fatalf("%s: %v, %v", p.step, err, waitErr)
	}
	p.s.record(p.step, "exit", p.cmd.ProcessState.String())
	return string(out)
}

// finish closes the input, which ends $HOLD, and records the exit code.
func (p *process) finish() {
	p.s.t.Helper()
	_ = p.stdin.Close()
	p.wait()
}

// stop sends a signal and records the exit code.
func (p *process) stop(sig syscall.Signal) {
	p.s.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		p.s.t.Fatalf("%s: %v", p.step, err)
	}
	p.wait()
}
