package kubernetes_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// containerEnv makes the test binary a container runtime. It holds a container as JSON.
const containerEnv = "LOCKD_TEST_CONTAINER"

func TestMain(m *testing.M) {
	if text, ok := os.LookupEnv(containerEnv); ok {
		fmt.Fprintln(os.Stderr, "start the container:", enter(text, os.Args[1:]))
		os.Exit(1)
	}
	m.Run()
}

// container is all that the processes of a pod see. They can write to their volumes only, as the root directory belongs to root.
type container struct {
	Root        string
	Mounts      map[string]string // from the path within to the directory outside
	User, Group int
	Groups      []int
	Env         []string
}

// command prepares a program of /usr/bin to run as process 1 of the container.
func (c container) command(ctx context.Context, args ...string) *exec.Cmd {
	text, _ := json.Marshal(c) // strings and numbers cannot fail
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Env = []string{containerEnv + "=" + string(text)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Unshareflags: unix.CLONE_NEWNS}
	return cmd
}

// enter replaces this process by the program. The mounts are private, and end with it.
func enter(text string, args []string) error {
	var c container
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return err
	}
	mount := func(source, path, kind string, flags uintptr) error {
		target := filepath.Join(c.Root, path)
		return errors.Join(os.MkdirAll(target, 0o755), unix.Mount(source, target, kind, flags, ""))
	}
	unix.Umask(0o022)
	err := errors.Join(mount("proc", "/proc", "proc", 0), unix.Mount(os.DevNull, c.Root+os.DevNull, "", unix.MS_BIND, ""))
	for path, source := range c.Mounts {
		err = errors.Join(err, mount(source, path, "", unix.MS_BIND))
	}
	runtime.LockOSThread() // the death signal belongs to a thread
	err = errors.Join(err, unix.Chroot(c.Root), os.Chdir("/"), syscall.Setgroups(c.Groups), syscall.Setgid(c.Group), syscall.Setuid(c.User),
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
	if err != nil {
		return err
	}
	return unix.Exec("/usr/bin/"+args[0], args, c.Env)
}
