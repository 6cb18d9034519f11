package netlab_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/tier"
)

const port = 7000

func hostAddr(lab *netlab.Lab, i int) string { return fmt.Sprintf("%v:%d", lab.Addr(i), port) }

func listen(t testing.TB, lab *netlab.Lab, i int) net.Listener {
	t.Helper()
	l, err := lab.Listen(i, hostAddr(lab, i))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func dial(t testing.TB, lab *netlab.Lab, from, to int) net.Conn {
	t.Helper()
	c, err := lab.Dial(from)(t.Context(), hostAddr(lab, to))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// connect returns both ends of a connection from host 0 to host 1.
func connect(t testing.TB, lab *netlab.Lab) (client, server net.Conn) {
	t.Helper()
	l := listen(t, lab, 1)
	client = dial(t, lab, 0, 1)
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return client, server
}

// listenUDP returns a UDP socket in host i whose buffer can hold all of a test's datagrams.
func listenUDP(t *testing.T, lab *netlab.Lab, i int) *net.UDPConn {
	t.Helper()
	var c *net.UDPConn
	err := lab.RunIn(i, func() (err error) {
		c, err = net.ListenUDP("udp4", &net.UDPAddr{IP: lab.Addr(i).AsSlice(), Port: port})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var sockoptErr error
	err = raw.Control(func(fd uintptr) {
		sockoptErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20)
	})
	if err := errors.Join(err, sockoptErr); err != nil {
		t.Fatal(err)
	}
	return c
}

// send sends a datagram that contains the number n.
func send(t *testing.T, lab *netlab.Lab, c *net.UDPConn, to int, n uint32) {
	t.Helper()
	if _, err := c.WriteTo(binary.BigEndian.AppendUint32(nil, n),
		net.UDPAddrFromAddrPort(netip.AddrPortFrom(lab.Addr(to), port))); err != nil {
		t.Error(err)
	}
}

func receive(t *testing.T, c *net.UDPConn) uint32 {
	t.Helper()
	var b [4]byte
	if _, err := c.Read(b[:]); err != nil {
		t.Fatal(err)
	}
	return binary.BigEndian.Uint32(b[:])
}

// exchange sends n datagrams from host 0 to host 1 and returns the numbers received, in order of
// arrival.
func exchange(t *testing.T, lab *netlab.Lab, n int) []uint32 {
	t.Helper()
	const endMarker = 1 << 31
	source, target := listenUDP(t, lab, 0), listenUDP(t, lab, 1)
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := range n {
			send(t, lab, source, 1, uint32(i))
		}
		for { // repeat the end marker until one arrives
			select {
			case <-done:
				return
			default:
				send(t, lab, source, 1, endMarker)
			}
		}
	}()
	var received []uint32
	for {
		i := receive(t, target)
		if i == endMarker {
			close(done)
			<-stopped
			return received
		}
		received = append(received, i)
	}
}

// eventually polls cond until it is true, and fails the test with message after a timeout.
func eventually(t *testing.T, message string, cond func() bool) {
	t.Helper()
	timeout, tick := time.NewTimer(20*time.Second), time.NewTicker(time.Millisecond)
	defer timeout.Stop()
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-timeout.C:
			t.Fatal(message)
		}
	}
}

func TestHostsAreFullyConnected(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 4, 1)
	for to := range 4 {
		l := listen(t, lab, to)
		for from := range 4 { // including the host itself
			c := dial(t, lab, from, to)
			peer, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if got, err := netip.ParseAddrPort(peer.RemoteAddr().String()); err != nil || got.Addr() != lab.Addr(from) {
				t.Errorf("connection from host %d has remote address %v (error: %v), want the host's address",
					from, got, err)
			}
			_, _ = peer.Close(), c.Close()
		}
	}
}

func TestLabIsIsolated(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	listen(t, lab, 1)
	if _, err := lab.Dial(0)(t.Context(), "192.0.2.1:80"); !errors.Is(err, syscall.ENETUNREACH) {
		t.Errorf("dial outside the lab: got error %v, want ENETUNREACH", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := lab.Dial(0)(ctx, "198.18.0.77:80"); err == nil {
		t.Error("dial to a nonexistent host succeeded")
	}
	namespace, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	routes, err := os.ReadFile("/proc/net/route")
	if err != nil || strings.Contains(string(routes), "\tC612") || strings.Contains(string(routes), "000012C6") {
		t.Errorf("namespace %s must have no route to the lab (error: %v):\n%s", namespace, err, routes)
	}
}

func TestLoopbackIsUp(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 1, 1)
	l, err := lab.Listen(0, "127.0.0.1:7000")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c, err := lab.Dial(0)(t.Context(), "127.0.0.1:7000")
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
}

func TestLabsAreIndependent(t *testing.T) {
	tier.Full(t)
	a, b := netlab.New(t, 2, 1), netlab.New(t, 2, 1)
	listen(t, a, 1)
	if _, err := b.Dial(0)(t.Context(), hostAddr(b, 1)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("dial to an address that listens only in the other lab: got error %v, want ECONNREFUSED", err)
	}
}

func TestCutOneWay(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	conn0, conn1 := listenUDP(t, lab, 0), listenUDP(t, lab, 1)
	lab.Set(1, 0, netlab.Link{Cut: true})
	for i := range uint32(50) {
		send(t, lab, conn1, 0, i)
		send(t, lab, conn0, 1, i)
	}
	for i := range uint32(50) {
		if got := receive(t, conn1); got != i {
			t.Fatalf("open direction: got datagram %d, want %d", got, i)
		}
	}
	eventually(t, "the cut link did not drop 50 packets", func() bool { return lab.LinkStats(1, 0).Cut == 50 })
	lab.Heal()
	send(t, lab, conn1, 0, 99)
	if i := receive(t, conn0); i != 99 {
		t.Errorf("after Heal: got datagram %d, want 99", i)
	}
	if s := lab.LinkStats(1, 0); s.Passed != 1 {
		t.Errorf("got stats %+v, want 1 delivered packet", s)
	}
}

func TestSplitAndHeal(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 5, 1)
	var sockets []*net.UDPConn
	for i := range 5 {
		sockets = append(sockets, listenUDP(t, lab, i))
	}
	sendAll := func(round uint32) {
		for from := range 5 {
			for to := range 5 {
				if from != to {
					send(t, lab, sockets[from], to, round*100+uint32(from))
				}
			}
		}
	}
	lab.Split([]int{0, 1}, []int{2, 3}) // host 4 reaches both sides
	sendAll(1)
	eventually(t, "the split did not drop 8 packets and deliver 12",
		func() bool { return lab.Stats().Cut == 8 && lab.Stats().Passed == 12 })
	lab.Heal()
	sendAll(2)
	for to, want := range [][]uint32{{101, 104}, {100, 104}, {103, 104}, {102, 104}, {100, 101, 102, 103}} {
		got := make([]uint32, 0, 8)
		for range len(want) + 4 {
			got = append(got, receive(t, sockets[to]))
		}
		for from := range uint32(5) {
			if int(from) != to {
				want = append(want, 200+from)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("host %d got %v, want %v", to, got, want)
		}
	}
}

func TestLoss(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	lab.Set(0, 1, netlab.Link{Loss: 0.3})
	if received := exchange(t, lab, 1000); len(received) < 600 || len(received) > 800 || !slices.IsSorted(received) {
		t.Errorf("received %d of 1000 datagrams, want 600 to 800 in order: %v", len(received), received)
	}
	if s := lab.LinkStats(0, 1); s.Lost < 200 {
		t.Errorf("got stats %+v, want at least 200 lost packets", s)
	}
}

func TestDuplicate(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	lab.Set(0, 1, netlab.Link{Duplicate: 0.3})
	received := exchange(t, lab, 1000)
	if distinct := len(slices.Compact(slices.Clone(received))); distinct != 1000 ||
		len(received) < 1200 || len(received) > 1400 {
		t.Errorf("received %d distinct datagrams and %d in total, want 1000 and 1200 to 1400", distinct, len(received))
	}
}

func TestReorder(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	lab.Set(0, 1, netlab.Link{Reorder: 0.1})
	source, target := listenUDP(t, lab, 0), listenUDP(t, lab, 1)
	received, inversions := make([]uint32, 1000), 0
	for i := range received {
		send(t, lab, source, 1, uint32(i))
	}
	for i := range received { // no datagram is lost
		if received[i] = receive(t, target); i > 0 && received[i] < received[i-1] {
			inversions++
		}
	}
	if inversions < 5 {
		t.Errorf("got %d inversions, want at least 5: %v", inversions, received)
	}
}

// TestDelayAffectsOneLink checks that a delayed packet does not hold up other links, even those
// with the same source or destination.
func TestDelayAffectsOneLink(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 3, 1)
	lab.Set(0, 2, netlab.Link{Delay: 300 * time.Millisecond})
	slow, fast, target := listenUDP(t, lab, 0), listenUDP(t, lab, 1), listenUDP(t, lab, 2)
	send(t, lab, slow, 2, 1)
	eventually(t, "the first datagram was not delayed", func() bool { return lab.LinkStats(0, 2).Delayed == 1 })
	send(t, lab, slow, 1, 2)
	if receive(t, fast) != 2 {
		t.Error("host 1 did not receive datagram 2")
	}
	send(t, lab, fast, 2, 3)
	if first, second := receive(t, target), receive(t, target); first != 3 || second != 1 {
		t.Errorf("received datagrams %d and %d, want 3 and 1", first, second)
	}
}

// transfer sends size bytes over a connection and returns the hashes of the sent and received data.
func transfer(t testing.TB, client, server net.Conn, size int64) (sent, received []byte) {
	t.Helper()
	want, got := sha256.New(), sha256.New()
	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.MultiWriter(client, want), io.LimitReader(&counterReader{}, size))
		done <- err
	}()
	if _, err := io.CopyN(got, server, size); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return want.Sum(nil), got.Sum(nil)
}

// counterReader yields consecutive 64-bit integers.
type counterReader struct{ n uint64 }

func (c *counterReader) Read(b []byte) (int, error) {
	i := 0
	for ; i+8 <= len(b); i += 8 {
		binary.BigEndian.PutUint64(b[i:], c.n)
		c.n++
	}
	return i, nil
}

// TestTransferOverFaultyLink checks that TCP delivers the data intact despite link faults, and that
// its checksum detects the corruption.
func TestTransferOverFaultyLink(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	client, server := connect(t, lab)
	lab.Set(0, 1, netlab.Link{Corrupt: 0.05, Duplicate: 0.05, Reorder: 0.05, Loss: 0.01})
	if sent, received := transfer(t, client, server, 2<<20); !bytes.Equal(sent, received) {
		t.Error("received data differs from sent data")
	}
	if s := lab.LinkStats(0, 1); s.Corrupted == 0 || s.Duplicated == 0 || s.Reordered == 0 || s.Lost == 0 {
		t.Errorf("got stats %+v, want every fault to affect a packet", s)
	}
	lab.Heal()
	out, err := lab.Command(t.Context(), 1, "cat", "/proc/net/snmp").Output()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "InCsumErrors") || tcpChecksumErrors(t, out) == 0 {
		t.Errorf("the receiver counted no checksum errors:\n%s", out)
	}
}

// tcpChecksumErrors returns InCsumErrors, the last TCP counter in /proc/net/snmp.
func tcpChecksumErrors(t *testing.T, snmp []byte) (n int) {
	t.Helper()
	for line := range strings.Lines(string(snmp)) {
		if f := strings.Fields(line); f[0] == "Tcp:" && f[1] != "RtoAlgorithm" {
			if _, err := fmt.Sscan(f[len(f)-1], &n); err != nil {
				t.Fatal(err)
			}
		}
	}
	return n
}

func TestRate(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	client, server := connect(t, lab)
	lab.Set(0, 1, netlab.Link{Rate: 4 << 20})
	start := time.Now()
	if sent, received := transfer(t, client, server, 1<<20); !bytes.Equal(sent, received) {
		t.Error("received data differs from sent data")
	}
	// This lower bound holds regardless of the speed of the machine.
	if elapsed := time.Since(start); elapsed < 240*time.Millisecond {
		t.Errorf("1 MiB at 4 MiB/s took %v, want at least 240ms", elapsed)
	}
	if s := lab.LinkStats(0, 1); s.Delayed == 0 {
		t.Errorf("got stats %+v, want delayed packets", s)
	}
}

func TestReset(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 3, 1)
	client, server := connect(t, lab)
	l := listen(t, lab, 2)
	other := dial(t, lab, 0, 2)
	peer, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = peer.Close() }()
	if sent, received := transfer(t, client, server, 1<<16); !bytes.Equal(sent, received) {
		t.Fatal("received data differs from sent data")
	}
	lab.Reset(1, 0)
	for side, c := range map[string]net.Conn{"client": client, "server": server} {
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: Read() = %v, want ECONNRESET", side, err)
		}
	}
	if sent, received := transfer(t, other, peer, 1<<16); !bytes.Equal(sent, received) {
		t.Error("Reset affected a connection to another host")
	}
	if n := lab.Stats().Resets; n != 1 {
		t.Errorf("reset %d connections, want 1", n)
	}
}

// TestHalfOpen checks that killing a process behind a cut link leaves its peer with a half-open
// connection.
func TestHalfOpen(t *testing.T) {
	tier.Full(t)
	lab := netlab.New(t, 2, 1)
	l := listen(t, lab, 0)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	cmd := lab.Command(ctx, 1, "bash", "-c",
		fmt.Sprintf("exec 3<>/dev/tcp/%v/%d; echo hello >&3; exec cat <&3", lab.Addr(0), port))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if _, err := io.ReadFull(c, make([]byte, 6)); err != nil {
		t.Fatal(err)
	}
	lab.Split([]int{0}, []int{1})
	kill()
	_ = cmd.Wait() // the error only reports the signal
	eventually(t, "the cut link did not drop the closing segment", func() bool { return lab.LinkStats(1, 0).Cut > 0 })
	if err := c.SetReadDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read() = %v, want a timeout", err)
	}
}

// threadNamespaces returns the distinct network namespaces of this process's threads.
func threadNamespaces(t *testing.T) []string {
	t.Helper()
	links, err := filepath.Glob("/proc/self/task/*/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, link := range links {
		if name, err := os.Readlink(link); err == nil { // a thread may have exited
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// openLabFiles returns the namespaces and TUN devices that this process has open.
func openLabFiles(t *testing.T) []string {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		if name, err := os.Readlink("/proc/self/fd/" + e.Name()); err == nil &&
			(strings.HasPrefix(name, "net:") || strings.HasPrefix(name, "/dev/net/tun")) {
			names = append(names, name)
		}
	}
	return names
}

func TestCloseReleasesResources(t *testing.T) {
	tier.Full(t)
	netlab.RequireRoot(t)
	var cmd *exec.Cmd
	t.Run("lab", func(t *testing.T) {
		lab := netlab.New(t, 3, 1)
		cmd = lab.Command(context.WithoutCancel(t.Context()), 1, "sleep", "1000")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		client, server := connect(t, lab)
		if sent, received := transfer(t, client, server, 1<<16); !bytes.Equal(sent, received) {
			t.Error("received data differs from sent data")
		}
		if len(openLabFiles(t)) != 6 {
			t.Errorf("got open files %v, want two for each of three hosts", openLabFiles(t))
		}
	})
	if err := cmd.Wait(); err == nil || err.Error() != "signal: killed" {
		t.Errorf("process in the closed lab exited with %v, want it killed", err)
	}
	if names := openLabFiles(t); len(names) > 0 {
		t.Errorf("files are still open after Close: %v", names)
	}
	if names := threadNamespaces(t); len(names) != 1 {
		t.Errorf("threads are in namespaces %v, want only one", names)
	}
}

func BenchmarkTransfer(b *testing.B) {
	lab := netlab.New(b, 2, 1)
	client, server := connect(b, lab)
	const chunk = 1 << 20
	b.SetBytes(chunk)
	go func() { // write until the connection is closed
		for _, err := client.Write(make([]byte, chunk)); err == nil; {
			_, err = client.Write(make([]byte, chunk))
		}
	}()
	buf := make([]byte, chunk)
	for b.Loop() {
		if _, err := io.ReadFull(server, buf); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkRoundTrip measures the round trip of a small message.
func BenchmarkRoundTrip(b *testing.B) {
	lab := netlab.New(b, 2, 1)
	client, server := connect(b, lab)
	go func() { _, _ = io.Copy(server, server) }()
	message := make([]byte, 64)
	for b.Loop() {
		if _, err := client.Write(message); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(client, message); err != nil {
			b.Fatal(err)
		}
	}
}
