package nemesis

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/lockd/lockd/internal/test/clockskew"
)

// clockControl is a connection that sets the clocks of a child process; see serveClock. It is valid
// until the process exits or attach is called again.
type clockControl struct {
	conn  net.Conn
	child *os.File
}

// attach creates a new connection to cmd, which must not have been started.
func (c *clockControl) attach(cmd *exec.Cmd) error {
	c.close()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("create clock control socket: %w", err)
	}
	local := os.NewFile(uintptr(pair[0]), "clock")
	c.child = os.NewFile(uintptr(pair[1]), "clock")
	if c.conn, err = net.FileConn(local); err != nil {
		return err
	}
	cmd.ExtraFiles = []*os.File{c.child} // becomes descriptor clockFD
	cmd.Env = append(cmd.Environ(), clockEnv+"=1")
	return local.Close()
}

// set changes the child's clocks and waits for its acknowledgment.
func (c *clockControl) set(clock clockskew.Clock) error {
	line, err := json.Marshal(clock)
	if err != nil {
		return err
	}
	if err := c.conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	if _, err := c.conn.Write(append(line, '\n')); err != nil {
		return err
	}
	_, err = bufio.NewReader(c.conn).ReadString('\n')
	return err
}

func (c *clockControl) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		_ = c.child.Close()
	}
	*c = clockControl{}
}
