package tcp

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/raft"
)

// tlsPair starts two nodes that dial each other. It uses a buffered network, because both sides of
// a failing TLS handshake can write at the same time.
func tlsPair(t *testing.T, changeA, changeB func(*Options)) (a, b *node) {
	t.Helper()
	network := fakenet.New()
	open := func(id raft.PeerID, name string, change func(*Options)) *node {
		host := network.Host(name)
		listener, err := host.Listen(name + ":1")
		if err != nil {
			t.Fatal(err)
		}
		return newPipeNet().open(t, id, func(o *Options) {
			o.Listener, o.Dial = listener, host.Dial
			change(o)
		})
	}
	a, b = open(peerA, "a", changeA), open(peerB, "b", changeB)
	a.startWithPeers(t, b.peer)
	b.startWithPeers(t, a.peer)
	time.Sleep(3 * time.Second)
	synctest.Wait()
	return a, b
}

// SelfSigned returns a mutual TLS configuration for 127.0.0.1 that trusts only its own certificate.
func SelfSigned(t *testing.T) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}

// nodeTLS returns a configuration whose server name does not depend on the dialed address.
func nodeTLS(t *testing.T) *tls.Config {
	t.Helper()
	config := SelfSigned(t)
	config.ServerName = "127.0.0.1"
	return config
}

func withTLS(config *tls.Config) func(*Options) { return func(o *Options) { o.TLS = config } }

// checkMismatch checks that a node reports and logs exactly one mismatch.
func checkMismatch(t *testing.T, nd *node, reason string, inbound bool) {
	t.Helper()
	got := nd.Mismatches().Recent()
	if len(got) != 1 || got[0].Reason != reason || got[0].Inbound != inbound {
		t.Errorf("node %v reports %v, want %q with Inbound = %t", nd.peer.ID, got, reason, inbound)
	}
	if nd.countLogLines("TLS mismatch", reason) == 0 {
		t.Errorf("node %v did not log %q", nd.peer.ID, reason)
	}
}

// Enabling TLS on a running cluster goes through four stages: off, allow (accept TLS but dial in
// plaintext), prefer (dial with TLS but accept plaintext) and require. Nodes that are at most one
// stage apart must be able to exchange messages in both directions.
func TestAdjacentTLSRolloutStagesInteroperate(t *testing.T) {
	const off, allow, prefer, require = 0, 1, 2, 3
	for senderStage := range require + 1 {
		for receiverStage := range require + 1 {
			synctest.Test(t, func(t *testing.T) {
				config := nodeTLS(t)
				withStage := func(stage int) func(*Options) {
					return func(o *Options) {
						if stage != off {
							o.TLS, o.AcceptPlaintext, o.DialPlaintext = config, stage != require, stage == allow
						}
					}
				}
				a, b := tlsPair(t, withStage(senderStage), withStage(receiverStage))
				a.sendHeartbeat(peerB, 1)
				want := senderStage >= prefer && receiverStage != off ||
					senderStage < prefer && receiverStage != require
				if got := len(b.messages()) == 1; got != want {
					t.Errorf("stage %d to stage %d: delivered = %t, want %t", senderStage, receiverStage, got, want)
				}
				for _, nd := range []*node{a, b} {
					adjacent := max(senderStage-receiverStage, receiverStage-senderStage) <= 1
					if got := nd.Mismatches().Recent(); (len(got) == 0) != adjacent {
						t.Errorf("stages %d and %d: node %v reports %v", senderStage, receiverStage, nd.peer.ID, got)
					}
				}
			})
		}
	}
}

func TestTLSMismatchIsReportedOnBothSides(t *testing.T) {
	tests := []struct {
		name string
		// change returns the configurations of both nodes, given two equal ones.
		change           func(a, b *tls.Config) (*tls.Config, *tls.Config)
		reasonA, reasonB string
		inboundB         bool
	}{
		{
			name:    "plaintext",
			change:  func(a, _ *tls.Config) (*tls.Config, *tls.Config) { return a, nil },
			reasonA: reasonPeerPlaintext, reasonB: reasonRequiresTLS,
		},
		{
			name: "unknown CA",
			change: func(a, b *tls.Config) (*tls.Config, *tls.Config) {
				a.RootCAs, a.ClientCAs = x509.NewCertPool(), x509.NewCertPool()
				return a, b
			},
			reasonA: reasonUnknownCA, reasonB: reasonOwnUnknownCA,
		},
		{
			name: "expired",
			change: func(a, b *tls.Config) (*tls.Config, *tls.Config) {
				a.Time = func() time.Time { return time.Now().Add(24 * time.Hour) }
				return a, b
			},
			reasonA: reasonExpired, reasonB: reasonOwnExpired,
		},
		{
			name: "name",
			change: func(a, b *tls.Config) (*tls.Config, *tls.Config) {
				a.ServerName = "node.other.lockd"
				return a, b
			},
			reasonA: reasonNameMismatch, reasonB: reasonOwnNameMismatch, inboundB: true,
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := nodeTLS(t)
				configA, configB := test.change(config, config.Clone())
				a, b := tlsPair(t, withTLS(configA), withTLS(configB))
				checkMismatch(t, a, test.reasonA, false)
				checkMismatch(t, b, test.reasonB, test.inboundB)
				identity, err := a.Probe(t.Context(), b.peer.Address)
				if _, ok := errors.AsType[*TLSError](err); !ok || !errors.Is(err, raft.ErrUnreachable) {
					t.Errorf("Probe = %v, %v; want a TLSError that wraps ErrUnreachable", identity, err)
				}

				closeAll(t, b)
				time.Sleep(2 * mismatchTTL)
				if got := a.Mismatches().Recent(); len(got) > 0 {
					t.Errorf("mismatch with a stopped peer is still reported: %v", got)
				}
			})
		})
	}
}

func TestPlaintextDialerReceivesNoIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newPipeNet()
		b := network.open(t, peerB, withTLS(nodeTLS(t)))
		probe := hello{kind: connProbe, cluster: testCluster, from: peerA, bootID: 1}
		conn, resp := rawHandshake(t, network, b.peer.Address, probe.encode())
		_ = conn.Close()
		if resp.code != CodeTLSMismatch || resp.identity.Cluster != [16]byte{} || !resp.identity.ID.IsZero() ||
			resp.identity.Boot != 0 {
			t.Errorf("response = %+v, want CodeTLSMismatch and no identity", resp)
		}
		checkMismatch(t, b, reasonDialsPlaintext, true)
	})
}

// A server of another protocol reads the start of a TLS handshake and closes the connection.
func TestCloseDuringTLSHandshakeIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newPipeNet().open(t, peerA, func(o *Options) {
			o.TLS = nodeTLS(t)
			o.Dial = func(context.Context, string) (net.Conn, error) {
				client, server := net.Pipe()
				go func() {
					_, _ = server.Read(make([]byte, maxLingerBytes))
					_ = server.Close()
				}()
				return client, nil
			}
		})
		a.startWithPeers(t, raft.Peer{ID: peerB, Address: "b:1"})
		synctest.Wait()
		checkMismatch(t, a, reasonClosed, false)
	})
}
