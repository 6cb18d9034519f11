package netlab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	device = "lan"
	// mtu is large enough for fast bulk transfers, and small enough that a transfer consists of
	// many packets that faults can affect.
	mtu = 9000
	// txQueueLen is the number of packets that a host queues for the switch. Further packets are
	// dropped.
	txQueueLen = 2000
)

// host is a network namespace. Its TUN device exists as long as tun is open.
type host struct {
	address   netip.Addr
	namespace *os.File
	tun       *os.File
}

func newHost(address netip.Addr) (*host, error) {
	h := &host{address: address}
	err := runOnLockedThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create network namespace: %w", err)
		}
		var err error
		if h.namespace, err = openNamespace(); err != nil {
			return err
		}
		return h.configure()
	})
	if err != nil {
		return nil, errors.Join(err, h.close())
	}
	return h, nil
}

// runIn calls f on a thread in the host's namespace. Sockets and processes that f creates belong to
// the host.
func (h *host) runIn(f func() error) error {
	return runOnLockedThread(func() error {
		if err := unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter host %v: %w", h.address, err)
		}
		return f()
	})
}

// runOnLockedThread calls f, which may change its thread's namespace, and then restores the
// namespace. If the namespace cannot be restored, the thread stays locked and exits with its
// goroutine.
func runOnLockedThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		original, err := openNamespace()
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		err = f()
		restoreErr := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET)
		if restoreErr == nil {
			runtime.UnlockOSThread()
		}
		done <- errors.Join(err, restoreErr, original.Close())
	}()
	return <-done
}

// openNamespace opens the network namespace of the calling thread.
func openNamespace() (*os.File, error) {
	return os.OpenFile("/proc/thread-self/ns/net", os.O_RDONLY|syscall.O_CLOEXEC, 0)
}

// configure creates the TUN device in the calling thread's namespace and assigns its address.
func (h *host) configure() error {
	// Disable IPv6, so that the kernel sends no unsolicited packets.
	if err := os.WriteFile("/proc/sys/net/ipv6/conf/all/disable_ipv6", []byte("1"), 0o644); err != nil &&
		!errors.Is(err, os.ErrNotExist) {
		return err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(device)
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create TUN device: %w", err), unix.Close(fd))
	}
	// Create the os.File only after TUNSETIFF, because the descriptor cannot be polled earlier.
	h.tun = os.NewFile(uintptr(fd), "tun "+h.address.String())
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(h.configureInterfaces(socket), unix.Close(socket))
}

func (h *host) configureInterfaces(socket int) error {
	address, netmask := h.address.As4(), [4]byte{255, 255, 255, 0}
	bringUp := func(r *unix.Ifreq) error { r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING); return nil }
	for _, step := range []struct {
		setting, device string
		request         uint
		set             func(*unix.Ifreq) error
	}{
		{"address", device, unix.SIOCSIFADDR, func(r *unix.Ifreq) error { return r.SetInet4Addr(address[:]) }},
		{"netmask", device, unix.SIOCSIFNETMASK, func(r *unix.Ifreq) error { return r.SetInet4Addr(netmask[:]) }},
		{"MTU", device, unix.SIOCSIFMTU, func(r *unix.Ifreq) error { r.SetUint32(mtu); return nil }},
		{"queue", device, unix.SIOCSIFTXQLEN, func(r *unix.Ifreq) error { r.SetUint32(txQueueLen); return nil }},
		{"flags", device, unix.SIOCSIFFLAGS, bringUp},
		{"flags", "lo", unix.SIOCSIFFLAGS, bringUp},
	} {
		request, err := unix.NewIfreq(step.device)
		if err == nil {
			err = step.set(request)
		}
		if err == nil {
			err = unix.IoctlIfreq(socket, step.request, request)
		}
		if err != nil {
			return fmt.Errorf("set %s of %s in host %v: %w", step.setting, step.device, h.address, err)
		}
	}
	return nil
}

// namespacePath returns a path by which other processes can enter the namespace while this process
// has it open.
func (h *host) namespacePath() string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), h.namespace.Fd())
}

// processes returns the PIDs of the other processes in the host.
func (h *host) processes() ([]int, error) {
	hostNS, err := h.namespace.Stat()
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var found []int
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		// Stat fails if the process has exited.
		if processNS, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil &&
			os.SameFile(hostNS, processNS) {
			found = append(found, pid)
		}
	}
	return found, nil
}

// killProcesses kills all processes in the host.
func (h *host) killProcesses() error {
	pids, err := h.processes()
	for _, pid := range pids {
		if killErr := unix.Kill(pid, unix.SIGKILL); killErr != nil && !errors.Is(killErr, unix.ESRCH) {
			err = errors.Join(err, fmt.Errorf("kill %d in host %v: %w", pid, h.address, killErr))
		}
	}
	return err
}

func (h *host) close() error {
	var err error
	for _, f := range []*os.File{h.tun, h.namespace} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
