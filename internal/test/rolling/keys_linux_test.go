package rolling

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// TestKeysRotateUnderLoad rotates the gossip key of five nodes under load, running each step on a
// different node. No member may be declared dead, the leader must not change, and no request may
// fail. Afterward, a node that has only the old key must be rejected.
//
// The test is not parallel, because a node that lacks CPU time can be suspected by its peers.
func TestKeysRotateUnderLoad(t *testing.T) {
	tier.System(t)
	n := max(soakRounds(t), 1)
	f := newFleet(t, 5, true)
	f.bootstrap()
	f.awaitMembers(f.machines, f.machines...)
	countersBefore := f.failureCounters()
	l := startLoad(t, clientAddrs(f.machines))
	stopMonitor := f.monitorMembers()
	l.awaitProgress()
	oldKey := f.readKey()
	var keyring []byte
	for round := range n {
		nodeForStep := func(step int) *machine { return f.machines[(round+step)%len(f.machines)] }
		if round == n-1 {
			keyring = f.readKeyring(f.machines[4])
		}
		oldKey = f.readKey()
		newKey := f.newKey()
		f.mustRunKeyring(nodeForStep(0), newKey.String(), "install")
		l.awaitProgress()
		f.mustRunKeyring(nodeForStep(1), "", "use", newKey.ID().String())
		l.awaitProgress()
		f.mustRunKeyring(nodeForStep(2), "", "remove", oldKey.ID().String())
		l.awaitProgress()
		f.writeKey(newKey)
		f.checkOnlyKey(newKey, nodeForStep(3))
	}
	for _, text := range stopMonitor() {
		t.Error(text)
	}
	for name, count := range f.failureCounters() {
		// When other tests run concurrently, a stalled leader can be replaced. Elections are
		// therefore checked only in the soak suite, which runs alone.
		if count != countersBefore[name] && (soakRounds(t) > 0 || name != "lockd_raft_elections_won_total") {
			t.Errorf("%s changed from %v to %v, want no change", name, countersBefore[name], count)
		}
	}
	f.checkOldKeyCannotJoin(oldKey)
	f.checkOldKeyringIsRejected(f.machines[4], keyring)
	l.awaitProgress()
	requests := l.finish()
	t.Logf("%d rotations, %d requests", n, requests)
}

// TestKeysInterruptedRotation runs each step of a key rotation while one node is stopped, and again
// while one node is suspended. The step must fail with an error that names that node. No node may
// be locked out, and a retry with all nodes running must succeed.
//
// Detecting a suspended node takes seconds, so outside the soak suite a node is suspended only
// during the second step.
func TestKeysInterruptedRotation(t *testing.T) {
	tier.Full(t)
	soak := soakRounds(t) > 0
	if !soak {
		t.Parallel()
	}
	f := newFleet(t, 3, true)
	f.bootstrap()
	f.awaitMembers(f.machines, f.machines...)
	oldKey, newKey := f.readKey(), f.newKey()
	stoppedNode, suspendedNode := f.machines[2], f.machines[1]
	for _, step := range []struct {
		stdin string
		args  []string
	}{
		{newKey.String(), []string{"install"}},
		{"", []string{"use", newKey.ID().String()}},
		{"", []string{"remove", oldKey.ID().String()}},
	} {
		f.terminate(stoppedNode)
		f.awaitStatus(f.machines[0], stoppedNode, "left")
		f.checkKeyringFails(step.stdin, step.args, stoppedNode.name)
		f.start(stoppedNode)
		f.awaitHealthy(stoppedNode)
		f.awaitMembers(f.machines, f.machines...)

		if soak || step.args[0] == "use" {
			suspendedNode.Signal(syscall.SIGSTOP)
			// The command cannot hang, because it fails once the node is declared dead.
			f.checkKeyringFails(step.stdin, step.args, suspendedNode.name)
			suspendedNode.Signal(syscall.SIGCONT)
			f.awaitHealthy(suspendedNode)
			f.awaitMembers(f.machines, f.machines...)
		}

		f.mustRunKeyring(f.machines[0], step.stdin, step.args...)
		if step.args[0] == "install" {
			f.writeKey(newKey) // nodes can now start with either key
		}
	}
	f.checkOnlyKey(newKey, f.machines[1])
	f.checkOldKeyFileIsRejected(stoppedNode, oldKey)
}

// mustRunKeyring runs a "lockd keyring" command on a node and fails the test if it does not
// succeed.
func (f *fleet) mustRunKeyring(m *machine, stdin string, args ...string) {
	f.t.Helper()
	if err := f.runKeyring(m, stdin, args...); err != nil {
		f.t.Fatal(err)
	}
}

// checkKeyringFails runs a "lockd keyring" command and checks that it fails with an error that
// names the given node.
func (f *fleet) checkKeyringFails(stdin string, args []string, name string) {
	f.t.Helper()
	err := f.runKeyring(f.machines[0], stdin, args...)
	if err == nil || !strings.Contains(err.Error(), name) {
		f.t.Errorf("keyring command: got %v, want an error that names %s", err, name)
	}
}

func (f *fleet) runKeyring(m *machine, stdin string, args ...string) error {
	_, err := f.runWithInput(stdin, slices.Concat([]string{"keyring"}, args, []string{"--http", m.httpAddr()})...)
	return err
}

func (f *fleet) newKey() membership.Key {
	f.t.Helper()
	key, err := membership.ParseKey(f.must(f.run("keyring", "generate")))
	if err != nil {
		f.t.Fatal(err)
	}
	return key
}

// readKey returns the key in the file that nodes are started with.
func (f *fleet) readKey() membership.Key {
	f.t.Helper()
	text, err := os.ReadFile(f.keyFile)
	if err != nil {
		f.t.Fatal(err)
	}
	key, err := membership.ParseKey(string(text))
	if err != nil {
		f.t.Fatal(err)
	}
	return key
}

func (f *fleet) writeKey(key membership.Key) {
	f.t.Helper()
	if err := os.WriteFile(f.keyFile, []byte(key.String()), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

const keyringFile = "gossip.keyring"

func (f *fleet) readKeyring(m *machine) []byte {
	f.t.Helper()
	keyring, err := os.ReadFile(filepath.Join(m.dir, keyringFile))
	if err != nil {
		f.t.Fatal(err)
	}
	return keyring
}

func (f *fleet) writeKeyring(m *machine, keyring []byte) {
	f.t.Helper()
	if err := os.WriteFile(filepath.Join(m.dir, keyringFile), keyring, 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// keysOf returns the IDs of m's keys as reported by observer.
func (f *fleet) keysOf(observer, m *machine) (keys []string) {
	f.t.Helper()
	for _, g := range f.gossipMembers(observer) {
		if g.Name == m.name {
			keys = g.Keys
		}
	}
	return keys
}

// checkOnlyKey checks that key is the only key of each node. It then waits until observer also
// reports key as the only key of every node.
func (f *fleet) checkOnlyKey(key membership.Key, observer *machine) {
	f.t.Helper()
	want := []string{key.ID().String()}
	for _, m := range f.machines {
		if keys := f.keysOf(m, m); !slices.Equal(keys, want) {
			f.t.Errorf("after the rotation, want only the key %s on %s, got %v", want, m.name, keys)
		}
	}
	for _, m := range f.machines {
		f.await(observer.name+" reports the new keys of "+m.name, func() error {
			if keys := f.keysOf(observer, m); !slices.Equal(keys, want) {
				return fmt.Errorf("%v", keys)
			}
			return nil
		})
	}
}

func (f *fleet) gossipMembers(m *machine) (members []lockd.GossipMember) {
	f.t.Helper()
	if err := f.get(m, "/gossip", &members); err != nil {
		f.t.Fatal(err)
	}
	return members
}

// statuses returns the gossip status of each member, by name, as reported by observer.
func (f *fleet) statuses(observer *machine) (map[string]string, error) {
	var members []lockd.GossipMember
	err := f.get(observer, "/gossip", &members)
	statuses := map[string]string{}
	for _, g := range members {
		statuses[g.Name] = g.Status
	}
	return statuses, err
}

// awaitMembers waits until every observer reports all of the given machines as alive.
func (f *fleet) awaitMembers(observers []*machine, alive ...*machine) {
	f.t.Helper()
	for _, m := range observers {
		f.await(m.name+" reports all members as alive", func() error {
			statuses, err := f.statuses(m)
			for _, other := range alive {
				if statuses[other.name] != "alive" {
					return errors.Join(err, fmt.Errorf("got statuses %v", statuses))
				}
			}
			return err
		})
	}
}

func (f *fleet) awaitStatus(observer, m *machine, status string) {
	f.t.Helper()
	f.await(observer.name+" reports that "+m.name+" is "+status, func() error {
		statuses, err := f.statuses(observer)
		if statuses[m.name] != status {
			return errors.Join(err, fmt.Errorf("got statuses %v", statuses))
		}
		return err
	})
}

// monitorMembers polls the member list of each node until stop is called. stop returns a message
// for each time that a member was not reported as alive.
func (f *fleet) monitorMembers() (stop func() []string) {
	ctx, cancel := context.WithCancel(f.t.Context())
	result := make(chan []string, 1)
	go func() {
		var problems []string
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		polls := 0
		for ctx.Err() == nil {
			for _, observer := range f.machines {
				statuses, err := f.statuses(observer)
				polls++
				for _, m := range f.machines {
					if err != nil || statuses[m.name] != "alive" {
						problems = append(problems,
							fmt.Sprintf("%s reports %s as %q, want alive (error: %v)",
								observer.name, m.name, statuses[m.name], err))
					}
				}
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
		if polls == 0 {
			problems = append(problems, "the member lists were never polled")
		}
		result <- problems
	}()
	return func() []string {
		cancel()
		return <-result
	}
}

// failureCounters returns the cluster-wide totals of the metrics that stay constant in a healthy
// cluster: gossip failures, gossip suspicions and elections.
func (f *fleet) failureCounters() map[string]float64 {
	f.t.Helper()
	totals := map[string]float64{
		"lockd_gossip_failures_total":    0,
		"lockd_gossip_suspicions_total":  0,
		"lockd_raft_elections_won_total": 0,
	}
	samples := map[string]int{}
	for _, m := range f.machines {
		metrics, err := f.getBody(m, "/metrics")
		if err != nil {
			f.t.Fatal(err)
		}
		for line := range strings.Lines(string(metrics)) {
			name, _, _ := strings.Cut(strings.Fields(line)[0], "{")
			if _, ok := totals[name]; !ok {
				continue
			}
			n, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
			if err != nil {
				f.t.Fatal(err)
			}
			totals[name] += n
			samples[name]++
		}
	}
	for name := range totals {
		if samples[name] < len(f.machines) {
			f.t.Errorf("metric %s is missing on some nodes", name)
		}
	}
	return totals
}

// awaitLog waits until a node's log contains, after the given offset, a line with all of the
// substrings.
func (f *fleet) awaitLog(m *machine, offset int64, substrings ...string) {
	f.t.Helper()
	f.await(fmt.Sprintf("%s logs %q", m.name, substrings), func() error {
		log, err := os.Open(m.logFile)
		if err != nil {
			return err
		}
		defer func() { _ = log.Close() }()
		if _, err := log.Seek(offset, 0); err != nil {
			return err
		}
		for lines := bufio.NewScanner(log); lines.Scan(); {
			if !slices.ContainsFunc(substrings, func(w string) bool { return !strings.Contains(lines.Text(), w) }) {
				return nil
			}
		}
		return errors.New("no matching line")
	})
}

func (f *fleet) logSize(m *machine) int64 {
	f.t.Helper()
	info, err := os.Stat(m.logFile)
	if err != nil {
		f.t.Fatal(err)
	}
	return info.Size()
}

// checkOldKeyCannotJoin starts a new node with an old key. The node must not become a member. Both
// the new node and the member that it contacts must log the reason.
func (f *fleet) checkOldKeyCannotJoin(oldKey membership.Key) {
	f.t.Helper()
	members, seed := slices.Clone(f.machines), f.machines[0]
	offset := f.logSize(seed)
	path := filepath.Join(f.dir, "old.key")
	if err := os.WriteFile(path, []byte(oldKey.String()), 0o600); err != nil {
		f.t.Fatal(err)
	}
	m := f.add("late", "--join", seed.address("7402"), "--gossip-key-file", path)
	f.start(m)
	f.awaitLog(m, 0, seed.address("7402"), "different gossip key", oldKey.ID().String())
	f.awaitLog(seed, offset, "gossip join rejected", "different gossip key")
	for _, observer := range members {
		if statuses, err := f.statuses(observer); err != nil || statuses[m.name] != "" {
			f.t.Errorf("%s reports the node with the old key as %q (error: %v), want no such member",
				observer.name, statuses[m.name], err)
		}
	}
	m.Kill()
	f.machines = members
}

// checkOldKeyringIsRejected restarts a node with its keyring from before the rotation. The node
// remains a voter but must not rejoin gossip, and both the node and its peers must log the reason.
// The node must rejoin once its current keyring is restored.
func (f *fleet) checkOldKeyringIsRejected(m *machine, keyring []byte) {
	f.t.Helper()
	others := slices.DeleteFunc(slices.Clone(f.machines), func(o *machine) bool { return o == m })
	currentKeyring := f.readKeyring(m)
	f.terminate(m)
	f.writeKeyring(m, keyring)
	// Use others[1], because the log of others[0] already has such lines from
	// checkOldKeyCannotJoin.
	offset, peerOffset := f.logSize(m), f.logSize(others[1])
	f.startWithoutKeyFile(m)
	f.awaitReady(m)
	f.awaitLog(m, offset, "different gossip key")
	f.awaitLog(others[1], peerOffset, "gossip join rejected", "different gossip key")
	for _, observer := range others {
		if statuses, err := f.statuses(observer); err != nil || statuses[m.name] == "alive" {
			f.t.Errorf("%s reports the node with the old keyring as %q (error: %v), want it not alive",
				observer.name, statuses[m.name], err)
		}
	}
	f.terminate(m)
	f.writeKeyring(m, currentKeyring)
	f.start(m)
	f.awaitHealthy(m)
	f.awaitMembers(others, f.machines...)
}

// startWithoutKeyFile starts a node without --gossip-key-file, so that it uses only its stored
// keyring.
func (f *fleet) startWithoutKeyFile(m *machine) {
	f.t.Helper()
	flags := m.flags
	i := slices.Index(flags, "--gossip-key-file")
	m.flags = slices.Delete(slices.Clone(flags), i, i+2)
	f.start(m)
	m.flags = flags
}

// checkOldKeyFileIsRejected restarts a node with the key file from before the rotation. The node
// must exit and log the remedy.
func (f *fleet) checkOldKeyFileIsRejected(m *machine, oldKey membership.Key) {
	f.t.Helper()
	f.terminate(m)
	currentKey := f.readKey()
	f.writeKey(oldKey)
	offset := f.logSize(m)
	f.start(m)
	if err := m.Wait(); err == nil {
		f.t.Error("a node whose key file is not in its keyring exited with status 0, want an error")
	}
	f.awaitLog(m, offset, oldKey.ID().String(), "lockd keyring")
	f.writeKey(currentKey)
	f.start(m)
	f.awaitHealthy(m)
}
