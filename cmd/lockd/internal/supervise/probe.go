package supervise

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/platform/proctree"
)

const (
	// maxProbeOutput is the number of bytes that are kept from the end of a probe's output.
	maxProbeOutput = 512
	// probeExitTimeout limits the wait for a killed probe. It may belong to another user, or be
	// blocked by the same disk as the command.
	probeExitTimeout = time.Second
)

// Probe runs a command until it exits or ctx ends, and then kills all its processes. It
// returns the end of their output, and an error unless the exit code is 0.
func Probe(ctx context.Context, argv, env []string) (output string, err error) {
	path, err := LookPath(argv[0])
	if err != nil {
		return "", err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Close() }()
	cmd := proctree.Command{Path: path, Args: argv, Env: env, Output: w}
	if deadline, ok := ctx.Deadline(); ok { // applies if the start stalls or this process is suspended
		cmd.Deadline = deadline.Add(probeExitTimeout)
	}
	tree, err := proctree.Start(cmd)
	_ = w.Close()
	if err != nil {
		return "", execError(argv[0], path, err)
	}
	exitCode, tail := make(chan int, 1), make(chan string, 1)
	go func() { tail <- readTail(r) }()
	go func() {
		for e := range tree.Events {
			if e.Kind == proctree.Exited && len(exitCode) == 0 {
				exitCode <- e.Code
			}
		}
	}()
	select {
	case code := <-exitCode:
		if code != 0 {
			err = fmt.Errorf("exit code %d", code)
		}
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	tree.Kill()
	select {
	case output = <-tail: // the guardian has the pipe open until the last process has exited
	case <-time.After(probeExitTimeout):
	}
	return output, err
}

// readTail reads r to its end, and returns at most the last maxProbeOutput bytes.
func readTail(r io.Reader) string {
	var tail []byte
	for chunk := make([]byte, 4096); ; {
		n, err := r.Read(chunk)
		tail = append(tail, chunk[:n]...)
		tail = append(tail[:0], tail[max(len(tail)-maxProbeOutput, 0):]...)
		if err != nil {
			return strings.TrimSpace(string(tail))
		}
	}
}
