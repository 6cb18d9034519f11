//go:build unix

package redis_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// replyTimeout makes a stuck test fail with a clear message.
const replyTimeout = time.Minute

// A reply is a RESP value as it was sent. Client libraries would hide differences between types,
// such as a status and a bulk string.
type reply struct {
	Type  byte   // the first byte of the encoding
	Text  string // the content of a string; otherwise the rest of the first line
	Null  bool
	Elems []reply
}

func (r reply) String() string {
	if len(r.Elems) > 0 {
		return fmt.Sprintf("%c%v", r.Type, r.Elems)
	}
	if r.Null {
		return fmt.Sprintf("%cnull", r.Type)
	}
	return fmt.Sprintf("%c%q", r.Type, r.Text)
}

// A conn is a connection to a gateway or to redis-server.
type conn struct {
	t      *testing.T
	socket net.Conn
	reader *bufio.Reader

	lastSent time.Time // the start of the latest pipeline
}

// dial connects to address and selects the RESP version.
func dial(t *testing.T, address string, protocol int) *conn {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	check.OK(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	c := &conn{t: t, socket: socket, reader: bufio.NewReader(socket)}
	if got := c.do("HELLO", strconv.Itoa(protocol)); got.Type == '-' {
		t.Fatalf("HELLO %d: %v", protocol, got)
	}
	return c
}

func (c *conn) do(args ...string) reply {
	c.t.Helper()
	return c.pipeline([][]string{args})[0]
}

// pipeline sends all commands before it reads their replies.
func (c *conn) pipeline(commands [][]string) []reply {
	c.t.Helper()
	replies, err := c.tryPipeline(commands)
	check.OK(c.t, err)
	return replies
}

// tryPipeline is like pipeline, but returns an error if a reply is missing.
func (c *conn) tryPipeline(commands [][]string) ([]reply, error) {
	c.t.Helper()
	var data []byte
	for _, args := range commands {
		data = fmt.Appendf(data, "*%d\r\n", len(args))
		for _, arg := range args {
			data = fmt.Appendf(data, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	c.lastSent = time.Now()
	check.OK(c.t, c.socket.SetDeadline(c.lastSent.Add(replyTimeout)))
	_, err := c.socket.Write(data)
	check.OK(c.t, err)
	replies := make([]reply, len(commands))
	for i := range replies {
		if replies[i], err = readReply(c.reader); err != nil {
			return nil, fmt.Errorf("read the reply to %q: %w", commands[i], err)
		}
	}
	return replies, nil
}

func readReply(reader *bufio.Reader) (reply, error) {
	line, err := reader.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	r := reply{Type: line[0], Text: strings.TrimSuffix(line[1:], "\r\n"), Null: line[0] == '_'}
	if !strings.ContainsRune("$=*%~", rune(r.Type)) {
		return r, nil
	}
	n, err := strconv.Atoi(r.Text)
	if r.Null = n < 0; err != nil || r.Null {
		return r, err
	}
	switch r.Type {
	case '$', '=':
		data := make([]byte, n+len("\r\n"))
		_, err = io.ReadFull(reader, data)
		r.Text = string(data[:n])
		return r, err
	case '%':
		n *= 2
	}
	r.Elems = make([]reply, n)
	for i := 0; i < n && err == nil; i++ {
		r.Elems[i], err = readReply(reader)
	}
	return r, err
}

// startRedis starts a redis-server that has DELEX and SET IFEQ, and returns its address.
func startRedis(t *testing.T) string {
	t.Helper()
	program := findProgram(t, "redis-server", "of version 8.4 or later", func(path string) bool {
		out, _ := exec.Command(path, "--version").Output()
		var major, minor int
		_, err := fmt.Sscanf(string(out), "Redis server v=%d.%d", &major, &minor)
		return err == nil && (major > 8 || major == 8 && minor >= 4)
	})
	host := testcluster.ReserveLoopback(t)
	address := net.JoinHostPort(host, "7379")
	cmd := check.Command(t, program, "--bind", host, "--port", "7379", "--save", "", "--loglevel", "warning")
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), t.Output(), t.Output()
	gatewaytest.PreventOrphan(cmd)
	check.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills the process
	gatewaytest.WaitUntil(t, "redis-server to listen", func() bool {
		socket, err := net.Dial("tcp", address)
		return err == nil && socket.Close() == nil
	})
	return address
}
