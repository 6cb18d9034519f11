package server_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// encodeFrames returns the concatenated frames of the messages.
func encodeFrames(t testing.TB, ms ...wire.Message) (b []byte) {
	t.Helper()
	for _, m := range ms {
		var err error
		if b, err = wire.Append(b, m); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

// FuzzConnection sends arbitrary bytes as a client, as a node, or in place of the Hello. The server
// must not panic, must send only valid frames, must close the connection after the peer does, and
// must continue to serve other clients.
func FuzzConnection(f *testing.F) {
	ref := wire.Ref{ID: wire.ID{1}, Index: 2}
	request := wire.Request{Session: ref, Seq: 1}
	f.Add(byte(0), encodeFrames(f, newHello(), &wire.Open{ID: 1, Session: wire.ID{1}, TTL: time.Second}))
	f.Add(
		byte(1),
		encodeFrames(f, &wire.Open{ID: 1, Session: wire.ID{1}, TTL: time.Second},
			&wire.KeepAlive{Session: ref, Number: 1},
			&wire.Acquire{ID: 2, Request: request, Names: []string{"a"}, Mode: locktypes.Exclusive, Wait: wire.Forever},
			&wire.Release{ID: 3, Request: request, Name: "a", Token: 1001},
			&wire.Cancel{ID: 4, Request: request, Target: 1, Name: "a"},
			&wire.SetValue{ID: 5, Request: request, Name: "a"}, &wire.Close{ID: 6, Session: ref}),
	)
	f.Add(
		byte(1),
		encodeFrames(
			f,
			&wire.RenewLease{ID: 1, Name: "a"},
			&wire.ReleaseLease{ID: 2, Name: "a"},
			&wire.TakeLease{ID: 3, Name: "a"},
			&wire.CheckTokens{ID: 4, Tokens: []wire.Token{{Name: "a", Token: 1}}},
			&wire.Get{ID: 5, Name: "a", MaxEntries: 3},
			&wire.List{ID: 6, Stale: true},
			&wire.GetSession{ID: 7},
			&wire.ListSessions{ID: 8},
			&wire.Status{ID: 9},
			&wire.Goodbye{Code: 1},
		),
	)
	f.Add(byte(2), encodeFrames(f, &wire.Digest{Batch: 1, KeepAlives: []wire.KeepAlive{{Session: ref, Number: 1}}},
		&wire.Disconnected{Sessions: []wire.Ref{ref}},
		&wire.Forward{Batch: 2, Commands: []wire.Command{{Data: []byte{1, 9}}}}))
	f.Add(byte(1), frame(0x3f, 0x91, 7))
	f.Add(byte(1), []byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		synctest.Test(t, func(t *testing.T) {
			cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.InFlight = 16 })
			c := cluster.dial(0)
			h := newHello()
			switch kind % 3 {
			case 1:
				c.sendRaw(encodeFrames(t, h))
			case 2:
				h.Role, h.Cluster = wire.RoleNode, clusterID
				c.sendRaw(encodeFrames(t, h))
			}
			go func() {
				_, _ = c.conn.Write(b) // the server may close the connection early
				if cw, ok := c.conn.(interface{ CloseWrite() error }); ok {
					_ = cw.CloseWrite()
				}
			}()
			in := wire.NewReader(c.conn, wire.MaxFrameSize)
			for {
				m, err := in.Read()
				//nolint:errorlint // wire.Reader does not wrap these errors
				if err == io.EOF || err == io.ErrUnexpectedEOF || m == nil && err != nil && !isBodyError(err) {
					break
				}
				if _, unknown := m.(*wire.Unknown); err != nil || unknown {
					t.Fatalf("server sent %v, %v; want a valid message", m, err)
				}
			}
			healthyClient := cluster.connect(0)
			healthyClient.openSession(200)
		})
	})
}

func isBodyError(err error) bool {
	_, ok := err.(*wire.BodyError) //nolint:errorlint // wire.Reader does not wrap this error
	return ok
}
