package conn_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// newStream returns a stream on an in-memory connection, and a reader for the peer's side.
func newStream(t *testing.T, workers *conn.Workers, budget *conn.Budget) (*conn.Stream, *wire.Reader) {
	t.Helper()
	local, remote := net.Pipe()
	t.Cleanup(func() { _ = remote.Close() })
	limits := &conn.Limits{QueueBytes: 1 << 20, WriteTimeout: time.Hour, IdleTimeout: time.Minute}
	s := conn.NewStream(local, workers, limits, budget)
	s.EndHandshake()
	return s, wire.NewReader(remote, wire.MaxFrameSize)
}

func send(t *testing.T, s *conn.Stream, m wire.Message, urgent bool) {
	t.Helper()
	if err := s.Send(m, urgent); err != nil {
		t.Fatal(err)
	}
}

func checkTooSlow(t *testing.T, err error) {
	t.Helper()
	if reason, _ := errors.AsType[*conn.CloseError](err); reason == nil || reason.Code != wire.TooSlow {
		t.Errorf("got error %v, want code %v", err, wire.TooSlow)
	}
}

func TestWriteOrderIsUrgentBulkGoodbye(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		workers := conn.NewWorkers()
		s, peer := newStream(t, workers, nil)
		send(t, s, &wire.Reply{}, false)
		send(t, s, &wire.Nodes{}, true)
		s.Shutdown(conn.NewCloseError(wire.ShuttingDown, "test"))
		send(t, s, &wire.Failure{}, true) // discarded
		go workers.Run(t.Context())

		want := []wire.Type{wire.TypeNodes, wire.TypeReply, wire.TypeGoodbye}
		var got []wire.Type
		for range want {
			m, err := peer.Read()
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, m.Type())
		}
		if !slices.Equal(got, want) {
			t.Errorf("got messages %v, want %v", got, want)
		}
		if _, err := s.Read(); !errors.Is(err, conn.ErrClosing) {
			t.Errorf("Read returned %v, want %v", err, conn.ErrClosing)
		}
	})
}

func TestCorkedStreamNeedsNoWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, peer := newStream(t, conn.NewWorkers(), nil) // no worker is running
		if first, second := s.Cork(), s.Cork(); !first || second {
			t.Fatalf("Cork returned %t and then %t, want true and then false", first, second)
		}
		send(t, s, &wire.Reply{}, false)
		s.Shutdown(conn.NewCloseError(wire.ShuttingDown, "test"))
		s.Uncork() // must return although the peer is not reading yet
		for _, want := range []wire.Type{wire.TypeReply, wire.TypeGoodbye} {
			if m, err := peer.Read(); err != nil || m.Type() != want {
				t.Fatalf("got %+v, %v; want %v", m, err, want)
			}
		}
	})
}

func TestIdleStreamTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newStream(t, conn.NewWorkers(), nil)
		_, err := s.Read()
		checkTooSlow(t, err)
	})
}

func TestBudgetEvictsStalledStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		workers, budget := conn.NewWorkers(), conn.NewBudget(1)
		go workers.Run(t.Context())
		go budget.Run(t.Context())
		stalled, _ := newStream(t, workers, budget)
		send(t, stalled, &wire.SetValue{Value: make([]byte, 60<<10)}, false)

		waiting, _ := newStream(t, workers, budget)
		admitted := false
		budget.Admit(waiting, func() { admitted = true })
		if used, _ := budget.Usage(); !admitted || used != 0 {
			t.Errorf("admitted = %t with %d bytes in use, want true with 0", admitted, used)
		}
		checkTooSlow(t, stalled.CloseReason())
	})
}

type countingTask struct{ runs int }

func (c *countingTask) Run(context.Context) { c.runs++ }

func TestStoppedWorkersStillRunTasks(t *testing.T) {
	workers, task := conn.NewWorkers(), &countingTask{}
	workers.Submit(task)
	workers.Stop()
	workers.Submit(task)
	if task.runs != 2 {
		t.Errorf("task ran %d times, want 2", task.runs)
	}
}
