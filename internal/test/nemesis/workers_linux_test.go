package nemesis

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// workerEnv names the environment variable that makes the test binary run as a worker. Its value is
// a JSON-encoded workerConfig.
const workerEnv = "LOCKD_TEST_WORKER"

// workerProcess controls a worker across restarts.
type workerProcess struct {
	testbed *testbed
	host    int
	config  workerConfig // updated on each start
	starts  int
	log     *os.File

	cmd      *exec.Cmd
	stdin    io.WriteCloser
	clock    clockControl
	paused   bool
	exited   chan struct{}
	lastLine string // last line of output; set before exited is closed
	exitErr  error  // result of Wait; set before exited is closed

	shards atomic.Pointer[shardReport] // latest report, or nil
}

func (tb *testbed) startWorker(host int, config workerConfig) *workerProcess {
	w := &workerProcess{testbed: tb, host: host, config: config}
	var err error
	if w.log, err = os.Create(filepath.Join(tb.dir, config.Name+".log")); err != nil {
		tb.t.Fatal(err)
	}
	tb.t.Cleanup(w.kill)
	w.start()
	return w
}

// start starts a new process. Each process gets a unique name and history file.
func (w *workerProcess) start() {
	tb := w.testbed
	tb.t.Helper()
	w.starts++
	base, _, _ := strings.Cut(w.config.Name, ".")
	w.config.Name = fmt.Sprintf("%s.%d", base, w.starts)
	w.config.History = filepath.Join(tb.dir, "history-"+w.config.Name)
	text, err := json.Marshal(w.config)
	if err != nil {
		tb.t.Fatal(err)
	}
	w.cmd = tb.lab.Command(context.WithoutCancel(tb.t.Context()), w.host, os.Args[0])
	w.cmd.Env = append(os.Environ(), workerEnv+"="+string(text))
	w.cmd.Stderr = w.log
	if err := w.clock.attach(w.cmd); err != nil {
		tb.t.Fatal(err)
	}
	out, err := w.cmd.StdoutPipe()
	if err == nil {
		w.stdin, err = w.cmd.StdinPipe()
	}
	if err == nil {
		err = w.cmd.Start()
	}
	if err != nil {
		tb.t.Fatal(err)
	}
	w.exited = make(chan struct{})
	go w.watch(w.cmd, out, w.exited)
}

func (w *workerProcess) watch(cmd *exec.Cmd, out io.Reader, exited chan struct{}) {
	lines := bufio.NewScanner(out)
	lastLine := ""
	for lines.Scan() {
		lastLine = lines.Text()
		var report shardReport
		if text, ok := strings.CutPrefix(lastLine, shardsPrefix); ok && json.Unmarshal([]byte(text), &report) == nil {
			w.shards.Store(&report)
		}
	}
	w.lastLine, w.exitErr = lastLine, cmd.Wait()
	close(exited)
}

func (w *workerProcess) running() bool {
	select {
	case <-w.exited:
		return false
	default:
		return w.cmd != nil
	}
}

func (w *workerProcess) signal(s syscall.Signal) {
	if err := w.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		w.testbed.t.Errorf("worker %s: %v", w.config.Name, err)
	}
	w.paused = s == syscall.SIGSTOP
}

func (w *workerProcess) kill() {
	if w.cmd == nil {
		return
	}
	w.signal(syscall.SIGKILL)
	<-w.exited
	w.cmd = nil
	w.clock.close()
}

// wait waits for the worker to exit, and returns an error unless it finished cleanly.
func (w *workerProcess) wait(timeout <-chan time.Time) error {
	select {
	case <-w.exited:
	case <-timeout:
		w.signal(syscall.SIGQUIT) // dump its goroutines to the log
		return fmt.Errorf("worker %s did not finish in time", w.config.Name)
	}
	if w.exitErr != nil || w.lastLine != "done" {
		return fmt.Errorf("worker %s: %w; last output: %q",
			w.config.Name, errors.Join(w.exitErr, errors.New("unclean exit")), w.lastLine)
	}
	return nil
}

// pickWorker returns a random worker that is running and not paused.
func (tb *testbed) pickWorker(f fault) (*workerProcess, error) {
	for n := range tb.workers {
		w := tb.workers[(f.seed+uint64(n))%uint64(len(tb.workers))]
		if w.running() && !w.paused {
			return w, nil
		}
	}
	return nil, errNoTarget
}

// pauseWorker pauses a worker for longer than its session TTL.
func (tb *testbed) pauseWorker(f fault) (func() int64, error) {
	w, err := tb.pickWorker(f)
	if err != nil {
		return nil, err
	}
	w.signal(syscall.SIGSTOP)
	return func() int64 {
		stopped := w.running() && strings.Contains(threadStates(w.cmd.Process.Pid), "T")
		w.signal(syscall.SIGCONT)
		return boolToCount(stopped)
	}, nil
}

// killWorker kills a worker. Healing the fault starts a new process in its place.
func (tb *testbed) killWorker(f fault) (func() int64, error) {
	w, err := tb.pickWorker(f)
	if err != nil {
		return nil, err
	}
	w.kill()
	return func() int64 {
		w.start()
		return 1
	}, nil
}
