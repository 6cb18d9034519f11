package tlsmux_test

import (
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// accept returns both ends of a new connection from the host "app".
func accept(t *testing.T, clients *tlsmux.Clients) (client net.Conn, server *tlsmux.Conn) {
	t.Helper()
	network := fakenet.New()
	inner, err := network.Host("node").Listen("node:1")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = inner.Close() }()
	if client, err = network.Host("app").Dial(t.Context(), "node:1"); err != nil {
		t.Fatal(err)
	}
	conn, err := (&tlsmux.Listener{Listener: inner, AcceptPlaintext: true, Clients: clients}).Accept()
	server, ok := conn.(*tlsmux.Conn)
	if !ok {
		t.Fatalf("Accept = %v, %v; want a *tlsmux.Conn", conn, err)
	}
	return client, server
}

func TestWriteFailsUntilTheProtocolIsDetected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := accept(t, new(tlsmux.Clients))
		if _, err := server.Write([]byte("secret")); err == nil {
			t.Error("Write succeeded before the client sent its first byte, want an error")
		}
		if _, err := client.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		_ = client.Close()
		if got, err := io.ReadAll(server); err != nil || string(got) != "hello" || server.TLS() != nil {
			t.Errorf("ReadAll = %q, %v; want hello in plaintext", got, err)
		}
	})
}

func TestClientsCountOpenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clients := new(tlsmux.Clients)
		var conns [4]*tlsmux.Conn
		for i := range conns {
			_, conns[i] = accept(t, clients)
		}
		_ = conns[0].Close()
		for _, c := range conns {
			c.Track()
		}
		conns[1].Untrack()
		want := []nodetypes.InsecureClient{
			{Host: "app", Port: "client", Lacks: "tls", Connections: 2, LastSeen: time.Now()},
		}
		if diff := cmp.Diff(want, clients.List()); diff != "" {
			t.Errorf("with open connections (-want +got):\n%s", diff)
		}
		_, _ = conns[2].Close(), conns[3].NetConn().Close()
		time.Sleep(time.Minute)
		want[0].Connections = 0
		if diff := cmp.Diff(want, clients.List()); diff != "" {
			t.Errorf("after Close (-want +got):\n%s", diff)
		}
	})
}

func TestClientsKeepTheNewestHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var clients tlsmux.Clients
		for i := range 100 {
			clients.TrackHTTP(fmt.Sprintf("host%d:1", i), tlsmux.LacksTLS)
			time.Sleep(time.Second)
		}
		if got := clients.List(); len(got) != 64 || got[0].Host != "host99" || got[63].Host != "host36" {
			t.Errorf("List = %v, want host99 down to host36", got)
		}
	})
}
