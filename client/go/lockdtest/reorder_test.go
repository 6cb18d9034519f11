package lockdtest_test

import (
	"bytes"
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/lockdtest"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestLoseLeaseWithOvertakenReply delays a reply until the next event, as the node's queue for
// urgent messages can.
func TestLoseLeaseWithOvertakenReply(t *testing.T) {
	t.Parallel()
	for _, code := range []wire.Code{wire.Granted, wire.Queued} {
		synctest.Test(t, func(t *testing.T) {
			_, node := lockdtest.Start(t)
			cfg := node.Config()
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				return &reorderingConn{Conn: conn, code: code, reader: wire.NewReader(conn, wire.MaxFrameSize)}, err
			}
			c := newClient(t, cfg)
			if code == wire.Queued {
				blocker := node.Hold("a")
				time.AfterFunc(50*time.Millisecond, func() { _ = blocker.Unlock(t.Context()) })
			}
			done := make(chan error, 1)
			go func() {
				lease, err := c.AcquireLease(t.Context(), "a", 24*time.Hour)
				if err == nil {
					<-lease.Context().Done()
					err = lease.Err()
				}
				done <- err
			}()
			node.Lose("a")
			select {
			case err := <-done:
				wantError(t, err, client.ErrBroken)
			default:
				t.Errorf("the lease is still valid after a late reply with code %v", code)
			}
		})
	}
}

// A reorderingConn delivers a reply with the given code after the next event.
type reorderingConn struct {
	net.Conn
	code    wire.Code
	reader  *wire.Reader
	delayed wire.Message
	unread  bytes.Buffer
}

func (c *reorderingConn) Read(b []byte) (int, error) {
	for c.unread.Len() == 0 {
		m, err := c.reader.Read()
		if err != nil {
			return 0, err
		}
		if reply, ok := m.(*wire.Reply); ok && reply.Outcome.Code == c.code {
			c.delayed = m
			continue
		}
		messages := []wire.Message{m}
		isEvent := m.Type() == wire.TypeRevoked || m.Type() == wire.TypeWaitOver
		if isEvent && c.delayed != nil {
			messages, c.delayed = append(messages, c.delayed), nil
		}
		for _, m := range messages {
			frame, err := wire.Append(nil, m)
			if err != nil {
				return 0, err
			}
			c.unread.Write(frame)
		}
	}
	return c.unread.Read(b)
}
