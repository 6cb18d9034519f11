//go:build unix

package script_test

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestExamplesMatchRedis checks the expected replies against a real Redis server. The wording of
// errors differs between versions of Redis, so only their codes are compared.
func TestExamplesMatchRedis(t *testing.T) {
	tier.System(t)
	examples := readExamples(t)
	redis := startRedis(t)
	for _, ex := range examples {
		reply := redis.eval(t, ex.source)
		got, want := format(reply), ex.want
		if reply.Kind == resp.Error {
			got, want = strings.Fields(got)[0], strings.Fields(want)[0]
		}
		if got != want {
			t.Errorf("scripts.txt:%d: %s\nRedis %s\n want %s", ex.line, ex.source, format(reply), ex.want)
		}
	}
}

// A redisConn is a connection to a Redis server. It is not safe for concurrent use.
type redisConn struct {
	conn    net.Conn
	replies *bufio.Reader
}

func (c redisConn) do(t *testing.T, args ...string) resp.Value {
	t.Helper()
	command := resp.NewArray()
	for _, arg := range args {
		command.Elems = append(command.Elems, resp.NewBulk(arg))
	}
	if _, err := c.conn.Write(resp.Append(nil, command, 2)); err != nil {
		t.Fatal(err)
	}
	return readReply(t, c.replies)
}

func (c redisConn) eval(t *testing.T, source string) resp.Value {
	t.Helper()
	return c.do(t, "EVAL", source, "2", "k1", "k2", "a", "010")
}

// startRedis starts a server that listens only on a Unix socket, and connects to it.
func startRedis(t *testing.T) redisConn {
	t.Helper()
	prereq.Programs(t, "redis-server")
	t.Chdir(t.TempDir()) // a relative path stays below the length limit of socket addresses
	cmd := exec.CommandContext(t.Context(), "redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", "")
	cmd.Env = append(os.Environ(), "LC_ALL=C") // the locale determines the order of strings
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	for log := bufio.NewScanner(out); log.Scan(); {
		if strings.Contains(strings.ToLower(log.Text()), "ready to accept connections") {
			break
		}
	}
	conn, err := net.Dial("unix", "redis.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return redisConn{conn, bufio.NewReader(conn)}
}

func readReply(t *testing.T, r *bufio.Reader) resp.Value {
	t.Helper()
	line, err := r.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	kind, text := line[0], strings.TrimSuffix(line[1:], "\r\n")
	n, _ := strconv.ParseInt(text, 10, 64)
	switch {
	case kind == '+':
		return resp.NewStatus(text)
	case kind == '-':
		return resp.NewError(text)
	case kind == ':':
		return resp.NewInteger(n)
	case n < 0:
		return resp.Value{}
	case kind == '$':
		data := make([]byte, n+2)
		if _, err := io.ReadFull(r, data); err != nil {
			t.Fatal(err)
		}
		return resp.NewBulk(string(data[:n]))
	}
	elems := make([]resp.Value, n)
	for i := range elems {
		elems[i] = readReply(t, r)
	}
	return resp.NewArray(elems...)
}
