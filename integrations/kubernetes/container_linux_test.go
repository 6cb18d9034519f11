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
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// containerEnv holds a JSON-encoded container. If it is set, the test binary acts as a container
// runtime.
const containerEnv = "LOCKD_TEST_CONTAINER"

func TestMain(m *testing.M) {
	if config, ok := os.LookupEnv(containerEnv); ok {
		fmt.Fprintln(os.Stderr, "start container:", execInContainer(config, os.Args[1:]))
		os.Exit(1)
	}
	m.Run()
}

// container describes the file system, user and environment of a pod's processes. The root
// directory is owned by root, so the processes can write only to their volumes.
type container struct {
	Root        string
	Mounts      map[string]string // container path to host directory
	User, Group int
	Groups      []int
	Env         []string
}

// command returns a command that runs a program from the container's /usr/bin as PID 1.
func (c container) command(ctx context.Context, args ...string) *exec.Cmd {
	config, _ := json.Marshal(c) // cannot fail for this type
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Env = []string{containerEnv + "=" + string(config)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Unshareflags: unix.CLONE_NEWNS}
	return cmd
}

// script returns a shell script that runs its arguments in the container, in the network namespace
// of the process pid.
func (c container) script(pid int) []byte {
	config, _ := json.Marshal(c) // cannot fail for this type
	return fmt.Appendf(nil,
		"#!/bin/sh\nexec nsenter --net=/proc/%d/ns/net unshare --pid --fork --mount "+
			`env -i '%s=%s' /proc/%d/exe "$@"`,
		pid, containerEnv, strings.ReplaceAll(string(config), "'", `'\''`), os.Getpid())
}

// execInContainer sets up the container described by config and replaces the current process with
// the program in args. The mounts are private and disappear when the program exits.
func execInContainer(config string, args []string) error {
	var c container
	if err := json.Unmarshal([]byte(config), &c); err != nil {
		return err
	}
	mount := func(source, path, fsType string, flags uintptr) error {
		target := filepath.Join(c.Root, path)
		return errors.Join(os.MkdirAll(target, 0o755), unix.Mount(source, target, fsType, flags, ""))
	}
	unix.Umask(0o022)
	err := errors.Join(mount("proc", "/proc", "proc", 0),
		unix.Mount(os.DevNull, c.Root+os.DevNull, "", unix.MS_BIND, ""))
	for path, source := range c.Mounts {
		err = errors.Join(err, mount(source, path, "", unix.MS_BIND))
	}
	runtime.LockOSThread() // the parent-death signal is a per-thread setting
	err = errors.Join(err, unix.Chroot(c.Root), os.Chdir("/"), syscall.Setgroups(c.Groups),
		syscall.Setgid(c.Group), syscall.Setuid(c.User),
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
	if err != nil {
		return err
	}
	return unix.Exec("/usr/bin/"+args[0], args, c.Env)
}
