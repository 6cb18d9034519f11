package fakenet_test

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
)

func listenPacket(t *testing.T, n *fakenet.Network, host string) net.PacketConn {
	t.Helper()
	c, err := n.Host(host).ListenPacket(":7402")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func sendPacket(t *testing.T, c net.PacketConn, to, text string) {
	t.Helper()
	if n, err := c.WriteTo([]byte(text), fakenet.Addr(to)); n != len(text) || err != nil {
		t.Fatalf("sent %d bytes of %q: %v", n, text, err)
	}
}

// receivePacket returns the next datagram, or "" if none arrives within a second.
func receivePacket(t *testing.T, c net.PacketConn) string {
	t.Helper()
	must(t, c.SetReadDeadline(time.Now().Add(time.Second)))
	b := make([]byte, 100)
	n, from, err := c.ReadFrom(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return ""
	}
	if err != nil || from.String() != "a:7402" {
		t.Fatalf("ReadFrom: got sender %v and error %v, want a:7402 and no error", from, err)
	}
	return string(b[:n])
}

func TestPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		a, b := listenPacket(t, n, "a"), listenPacket(t, n, "b")
		sendPacket(t, a, "b:7402", "one")
		sendPacket(t, a, "b:7402", "two")
		sendPacket(t, a, "c:7402", "no listener")
		if one, two, extra := receivePacket(t, b), receivePacket(t, b), receivePacket(t, b); one != "one" ||
			two != "two" || extra != "" {
			t.Errorf("received %q, %q, %q; want \"one\", \"two\" and nothing else", one, two, extra)
		}

		n.CutOneWay("a", "b")
		sendPacket(t, a, "b:7402", "lost")
		n.Heal("a", "b")
		if got := receivePacket(t, b); got != "" {
			t.Errorf("received %q over a cut link, want nothing", got)
		}

		n.Delay("a", "b", 700*time.Millisecond)
		start := time.Now()
		sendPacket(t, a, "b:7402", "late")
		if got := receivePacket(t, b); got != "late" || time.Since(start) != 700*time.Millisecond {
			t.Errorf("received %q after %v, want \"late\" after 700ms", got, time.Since(start))
		}
	})
}

func TestPacketsDroppedWhenQueueIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		a, b := listenPacket(t, n, "a"), listenPacket(t, n, "b")
		for range 5000 {
			sendPacket(t, a, "b:7402", "x")
		}
		got := 0
		for receivePacket(t, b) != "" {
			got++
		}
		if got == 0 || got >= 5000 {
			t.Errorf("received %d of 5000 datagrams, want some but not all", got)
		}
	})
}

func TestPacketConnClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		c := listenPacket(t, n, "a")
		if _, err := n.Host("a").ListenPacket("a:7402"); err == nil {
			t.Error("ListenPacket on an address in use succeeded, want an error")
		}
		if _, err := n.Host("b").ListenPacket("a:7402"); err == nil {
			t.Error("ListenPacket on another host's address succeeded, want an error")
		}
		readErr := make(chan error)
		go func() {
			_, _, err := c.ReadFrom(nil)
			readErr <- err
		}()
		synctest.Wait()
		must(t, c.Close())
		if err := <-readErr; !errors.Is(err, net.ErrClosed) {
			t.Errorf("pending ReadFrom after Close: got %v, want net.ErrClosed", err)
		}
		if _, err := c.WriteTo([]byte("x"), fakenet.Addr("b:1")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("WriteTo after Close: got %v, want net.ErrClosed", err)
		}
		if err := c.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("second Close: got %v, want net.ErrClosed", err)
		}
		if reopened, err := n.Host("a").ListenPacket("a:7402"); err != nil {
			t.Errorf("ListenPacket on the address of a closed socket: %v", err)
		} else {
			must(t, reopened.Close())
		}
	})
}
