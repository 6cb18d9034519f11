package service_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/faultfs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	requestsPerSecond = 150
	accounts          = 40

	deadline    = 2 * time.Second // of the programs
	maxLateness = 250 * time.Millisecond

	// shutdownOverlap is how long a test keeps requests in flight after it has sent SIGTERM.
	shutdownOverlap = 300 * time.Millisecond
)

// A phase has the results of the requests that started during one fault.
type phase struct {
	name     string
	statuses map[int]int
	slowest  time.Duration
}

// A balancer sends requests to its replicas at a fixed rate, whether or not they respond.
type balancer struct {
	mu       sync.Mutex // guards the fields below, and the phases
	replicas [3]*replica
	phases   []*phase
}

func (b *balancer) startPhase(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.phases = append(b.phases, &phase{name: name, statuses: make(map[int]int)})
}

func (b *balancer) replace(i int, r *replica) (old *replica) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old, b.replicas[i] = b.replicas[i], r
	return old
}

// run returns after ctx has ended and all requests have finished.
func (b *balancer) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ticker := time.NewTicker(time.Second / requestsPerSecond)
	defer ticker.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		<-ticker.C
		b.mu.Lock()
		r, p := b.replicas[n%len(b.replicas)], b.phases[len(b.phases)-1]
		b.mu.Unlock()
		wg.Go(func() {
			start := time.Now()
			status := r.charge(fmt.Sprint(rand.IntN(accounts)))
			elapsed := time.Since(start)
			b.mu.Lock()
			defer b.mu.Unlock()
			p.statuses[status]++
			p.slowest = max(p.slowest, elapsed)
		})
	}
}

// TestReplicas runs three replicas of each program under load, through a deploy and three faults.
func TestReplicas(t *testing.T) {
	tier.Full(t)
	if os.Getenv("LOCKD_SERVICE") == "" {
		t.Skip("soak test; run make soak SUITE=service")
	}
	for name, build := range languages {
		t.Run(name, func(t *testing.T) { checkReplicas(t, build(t)) })
	}
}

func checkReplicas(t *testing.T, command []string) {
	t.Helper()
	l := startLedger(t, func(context.Context, string) {
		if rand.IntN(20) == 0 { // so that each shutdown finds requests in flight
			pause(shutdownOverlap)
		}
		pause(2 * time.Millisecond)
	})
	var disks []*faultfs.FS
	var dirs []string
	for range 3 {
		disk := faultfs.Mount(t, t.TempDir())
		disks, dirs = append(disks, disk), append(dirs, disk.Dir)
	}
	cluster := testcluster.StartProcesses(t, 3, dirs...)
	b := &balancer{}
	for i := range b.replicas {
		b.replace(i, startReplica(t, command, cluster.Endpoints(), l))
	}
	load, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	b.startPhase("start")
	wg.Go(func() { b.run(load) })
	pause(3 * time.Second)

	b.startPhase("deploy")
	for i := range b.replicas {
		old := b.replace(i, startReplica(t, command, cluster.Endpoints(), l))
		pause(100 * time.Millisecond) // requests that were sent to the old replica arrive
		old.Signal(syscall.SIGTERM)
		_ = old.Wait() // the exit code after a signal depends on the language
	}
	pause(deadline)

	b.startPhase("leader kill")
	pause(time.Second)
	leader := cluster.AwaitLeader()
	cluster.Kill(leader)
	pause(5 * time.Second)
	cluster.Run(leader)
	cluster.WaitReady()

	b.startPhase("slowing disks")
	for delay := 5 * time.Millisecond; delay <= 100*time.Millisecond; delay += 5 * time.Millisecond {
		for _, disk := range disks {
			disk.Heal()
			disk.Inject(faultfs.Fault{Call: faultfs.Sync, Delay: delay})
		}
		pause(500 * time.Millisecond)
	}
	for _, disk := range disks {
		disk.Heal()
	}
	pause(deadline)

	b.startPhase("outage")
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		for i := range disks {
			cluster.Signal(i, signal)
		}
		pause(20 * time.Second) // after SIGCONT, the locks of the lost sessions expire
	}
	b.startPhase("recovered")
	pause(3 * time.Second)
	stop()
	wg.Wait()

	for _, p := range b.phases {
		t.Logf("%-13s slowest %4d ms, statuses %v", p.name, p.slowest.Milliseconds(), p.statuses)
		if p.slowest > deadline+maxLateness {
			t.Errorf("%s: a response came %v after its deadline", p.name, p.slowest-deadline)
		}
		hasFailures := len(p.statuses) != 1 || p.statuses[http.StatusNoContent] == 0
		if hasFailures && (p.name == "deploy" || p.name == "recovered") {
			t.Errorf("%s: requests failed", p.name)
		}
		if p.statuses[0]+p.statuses[http.StatusBadRequest] > 0 {
			t.Errorf("%s: requests got no response, or were reported as invalid", p.name)
		}
	}
	if overlaps := l.foundOverlaps(); len(overlaps) > 0 {
		t.Errorf("overlaps: %q", overlaps)
	}
}
