package tcp_test

import (
	"crypto/tls"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/tcp"
)

func testConformance(t *testing.T, config *tls.Config) {
	t.Helper()
	rafttest.TestTransport(t, func(*testing.T) rafttest.OpenTransport {
		return func(t *testing.T, id raft.PeerID) (raft.Transport, string) {
			t.Helper()
			tr, err := tcp.New(tcp.Options{Cluster: [16]byte{1}, Self: id, Listen: "127.0.0.1:0", TLS: config})
			if err != nil {
				t.Fatal(err)
			}
			return tr, tr.Addr().String()
		}
	})
}

func TestConformance(t *testing.T) { testConformance(t, nil) }

func TestConformanceTLS(t *testing.T) { testConformance(t, tcp.SelfSigned(t)) }
