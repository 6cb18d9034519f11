package acceptance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/client/go"
)

// overload limits the throughput of all disks, and requests more locks than they can write. The
// other actors compete with these requests, and a withdrawn request that was granted would be left
// over. This is expensive, so each run does it at most once.
func (a *actor) overload(ctx context.Context) {
	if a.overloadStarted.Swap(true) {
		return
	}
	const requests, interval, entryDelay = 120, 8 * time.Millisecond, 20 * time.Millisecond
	a.trace("fault: overload from %s", a.host)
	for i := range a.disks {
		disk := a.disks[i].Load()
		disk.SetEntryDelay(entryDelay)
		defer disk.SetEntryDelay(0)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for range requests {
		name, timeout := fmt.Sprint("a/overload/", a.rand.IntN(requests)), randomDuration(a.rand, 2*time.Second)
		holder := a.fork()
		wg.Go(func() {
			err := holder.holdBriefly(ctx, name, timeout)
			holder.countIf(errors.Is(err, client.ErrOverloaded), "timeout in the backlog")
		})
		pause(ctx, interval)
	}
}
