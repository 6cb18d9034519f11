package nemesis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/lockd"
)

const (
	workerCount      = 3
	clientsPerWorker = 6
	sessionTTL       = 3 * time.Second
	epochLength      = 2 * time.Second

	// controlHost runs the register server and sends the test's own requests. Faults never affect
	// it.
	controlHost = clusterSize + workerCount
	hostCount   = controlHost + 1

	diskSizeMB = 700 // per node
)

// testbed is a cluster and its workers, with each process on its own host.
type testbed struct {
	t           testing.TB
	dir         string // holds the logs and histories; kept on failure
	log         *os.File
	startTime   time.Time
	lab         *netlab.Lab
	network     *network
	disks       []*testdisk.Disk
	cluster     *testcluster.Processes
	clocks      [clusterSize]clockControl
	reserved    [clusterSize]bool // nodes that an active fault has reserved
	skewedNodes []skewedNode
	registers   *registerServer
	workers     []*workerProcess
	http        *http.Client
}

// newTestbed starts the nodes, the register server and the workers. If configure is not nil, it can
// modify each worker's configuration.
func newTestbed(t testing.TB, dir string, seed uint64, fenced bool, configure func(*workerConfig)) *testbed {
	t.Helper()
	tb := &testbed{
		t:         t,
		dir:       dir,
		startTime: time.Now(),
		lab:       netlab.New(t, hostCount, seed),
		registers: newRegisterServer(fenced),
	}
	tb.network = newNetwork(tb.lab, hostCount)
	tb.http = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return tb.lab.Dial(controlHost)(ctx, address)
		},
		DisableKeepAlives: true,
	}}
	var err error
	if tb.log, err = os.Create(filepath.Join(dir, "events")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tb.log.Close() })
	tb.startNodes(seed%2 == 0)
	address := tb.serveRegisters()
	start := checker.Now()
	for i, host := range tb.workerHosts() {
		config := workerConfig{
			Name:      fmt.Sprintf("w%d", i+1),
			Endpoints: tb.cluster.Endpoints(),
			Register:  address,
			Clients:   clientsPerWorker,
			Group:     i % 2,
			Seed:      seed<<8 + uint64(i),
			Start:     start,
			TTL:       sessionTTL,
			Epoch:     epochLength,
			ThinkTime: 2 * time.Millisecond,
		}
		if configure != nil {
			configure(&config)
		}
		tb.workers = append(tb.workers, tb.startWorker(host, config))
	}
	return tb
}

// startNodes starts the nodes. If relays is true, the leader replicates via relays.
func (tb *testbed) startNodes(relays bool) {
	tb.t.Helper()
	var placements []testcluster.Placement
	for i := range clusterSize {
		disk := testdisk.Ext4(tb.t, diskSizeMB)
		tb.disks = append(tb.disks, disk)
		placements = append(placements, testcluster.Placement{
			Dir: disk.Dir, Host: tb.lab.Addr(i).String(), Log: filepath.Join(tb.dir, fmt.Sprintf("n%d.log", i+1)),
			Command: func(ctx context.Context, name string, args ...string) *exec.Cmd {
				cmd := tb.lab.Command(ctx, i, name, args...)
				cmd.Env = append(cmd.Environ(), appliedLogEnv+"="+appliedLogPath(tb.dir, i))
				if relays {
					cmd.Env = append(cmd.Env, relayEnv+"="+string(lockd.RelayOn))
				}
				if err := tb.clocks[i].attach(cmd); err != nil {
					tb.t.Fatal(err)
				}
				return cmd
			},
		})
	}
	tb.t.Cleanup(func() {
		for i := range tb.clocks {
			tb.clocks[i].close()
		}
	})
	tb.cluster = testcluster.StartAt(tb.t, placements)
}

// appliedLogPath returns the path of the file in which node i records the entries that it applies.
func appliedLogPath(dir string, i int) string {
	return filepath.Join(dir, fmt.Sprintf("applied-n%d", i+1))
}

func (tb *testbed) serveRegisters() string {
	tb.t.Helper()
	address := net.JoinHostPort(tb.lab.Addr(controlHost).String(), "7000")
	l, err := tb.lab.Listen(controlHost, address)
	if err != nil {
		tb.t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		tb.registers.serve(l)
	}()
	tb.t.Cleanup(func() {
		_ = l.Close()
		<-done // clients have disconnected or will time out soon
	})
	return address
}

// workerHosts returns the hosts of the workers.
func (tb *testbed) workerHosts() []int {
	var hosts []int
	for i := range workerCount {
		hosts = append(hosts, clusterSize+i)
	}
	return hosts
}

// faultableHosts returns the hosts that network faults may affect.
func (tb *testbed) faultableHosts() []int {
	var hosts []int
	for i := range controlHost {
		hosts = append(hosts, i)
	}
	return hosts
}

// logEvent appends a line to the scenario's event log.
func (tb *testbed) logEvent(format string, args ...any) {
	_, _ = fmt.Fprintf(tb.log, "%8.3fs %d "+format+"\n",
		append([]any{time.Since(tb.startTime).Seconds(), checker.Now()}, args...)...)
}

// waitFor polls cond until it is true or the timeout expires. description names the condition in
// the error.
func (tb *testbed) waitFor(description string, timeout time.Duration, cond func() bool) error {
	ctx, cancel := context.WithTimeoutCause(tb.t.Context(), timeout, errors.New("timed out"))
	defer cancel()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for !cond() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("timed out after %v waiting until %s", timeout, description)
		}
	}
	return nil
}
