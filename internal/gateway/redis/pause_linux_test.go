package redis

import (
	"net"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/test/tier"
)

func (c slowConn) NetConn() net.Conn { return c.Conn }

// awaitOldInput waits until the kernel reports that the input of c is old.
func awaitOldInput(t *testing.T, c net.Conn) {
	t.Helper()
	ticks, timeout := time.Tick(10*time.Millisecond), time.After(time.Minute)
	for {
		if age, _ := socket.IdleTimes(c); age > 2*maxDelay {
			return
		}
		select {
		case <-ticks:
		case <-timeout:
			t.Fatal("the kernel does not report the age of the input")
		}
	}
}

func TestInputThatWaitsInTheKernelIsDelayed(t *testing.T) {
	tier.System(t)
	for _, name := range []string{"accept", "read"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			pauses := pauseDetector{now: time.Now}
			go pauses.run(t.Context())
			listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
			must(err)
			defer func() { _ = listener.Close() }()
			client, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
			must(err)
			defer func() { _ = client.Close() }()
			_, err = client.Write([]byte("*"))
			must(err)
			server, err := listener.Accept()
			must(err)
			if name == "accept" {
				awaitOldInput(t, server)
			}
			s := newStream(slowConn{server, func() { awaitOldInput(t, server) }}, &pauses)
			defer s.close()
			must(s.wait(time.Time{}))
			if s.commandAge() <= maxDelay {
				t.Error("the command does not count as delayed")
			}
		})
	}
}
