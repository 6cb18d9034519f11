package server

import (
	"context"

	"github.com/lockd/lockd/internal/frontend/server/conn"
)

// blockingTask blocks its worker until the channel is closed.
type blockingTask <-chan struct{}

func (done blockingTask) Run(context.Context) { <-done }

// OccupyWorkers blocks all workers of s until ctx is done. It calls settle to let each worker take
// its task.
func OccupyWorkers(ctx context.Context, s *Server, settle func()) {
	for range conn.WorkerCount() {
		s.workers.Submit(blockingTask(ctx.Done()))
		settle()
	}
}
