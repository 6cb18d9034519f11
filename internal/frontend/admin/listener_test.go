package admin

import (
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/test/fakenet"
)

// The gateway's Lease listener depends on this to drop the requests of clients that have left.
func TestLimitListenerDoesNotHideAClose(t *testing.T) {
	host := fakenet.New().Host("host")
	inner, err := host.Listen("host:1")
	if err != nil {
		t.Fatal(err)
	}
	client, err := host.Dial(t.Context(), "host:1")
	if err != nil {
		t.Fatal(err)
	}
	server, err := tls.NewListener(NewLimitListener(inner, 1), nil).Accept()
	if err != nil {
		t.Fatal(err)
	}
	_ = client.Close()
	if _, closed := socket.Poll(server); !closed {
		t.Error("Poll does not report the close")
	}
}

func TestConnectionWaitsBrieflyForASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &limitListener{sem: make(chan struct{}, 1), closeIdle: func() {}}
		if !l.takeSlot() || l.takeSlot() {
			t.Fatal("want exactly one slot")
		}
		time.AfterFunc(2*slotRetryDelay, func() { <-l.sem })
		if !l.takeSlot() {
			t.Error("the connection did not get the slot that became free")
		}
	})
}
