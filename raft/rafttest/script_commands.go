package rafttest

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockd/lockd/raft"
)

// propose submits one proposal, or n numbered proposals in one loop iteration.
func (w *scriptWorld) propose(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	count, err1 := a.number("n", 1)
	size, err2 := a.number("size", 0)
	term, err3 := a.number("term", 0)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	for i := range count {
		name := a.word(1)
		if count > 1 {
			name = fmt.Sprintf("%s%d", name, i+1)
		}
		data := name + strings.Repeat(".", max(0, size-len(name)))
		r := &raft.Request{Proposal: raft.Proposal{Term: raft.Term(term), Own: a.hasFlag("own"), Data: []byte(data)}}
		w.requests[r] = name
		n.engine.Propose(n.now(), r)
	}
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) read(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	r := &raft.Request{}
	w.requests[r] = "read " + a.word(1)
	n.engine.Read(n.now(), r)
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) reconfigure(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	next, err := a.config()
	if err != nil {
		return err
	}
	base, err := a.number("base", int(n.engine.Config().Index))
	if err != nil {
		return err
	}
	r := &raft.Request{}
	w.requests[r] = "config " + formatConfig(next)
	n.engine.Reconfigure(n.now(), raft.Index(base), next, r)
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) transfer(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	var to raft.PeerID
	if s := a.value("to"); s != "" {
		if to, err = a.peer(s); err != nil {
			return err
		}
	}
	err = n.engine.Transfer(n.now(), to)
	n.runUntilIdle()
	return err
}

func (w *scriptWorld) suspect(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	peer, err := a.peer(a.value("peer"))
	if err != nil {
		return err
	}
	n.engine.Suspect(n.now(), peer, raft.CauseConnectionLost)
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) manual(a scriptArgs) error { return w.setAuto(a, false) }

func (w *scriptWorld) auto(a scriptArgs) error { return w.setAuto(a, true) }

func (w *scriptWorld) setAuto(a scriptArgs, auto bool) error {
	nodes, err := w.selectNodes(a, 1)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		switch a.word(0) {
		case "disk":
			n.autoDisk = auto
		case "apply":
			n.autoApply = auto
		case "snapshots":
			n.autoStream = auto
		case "fetches":
			n.autoFetch = auto
		default:
			return fmt.Errorf("unknown job %q (want disk, apply, snapshots or fetches)", a.word(0))
		}
		if auto {
			n.runUntilIdle()
		}
	}
	return nil
}

// persist completes the node's pending write.
func (w *scriptWorld) persist(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	switch {
	case err != nil:
		return err
	case len(n.pendingWrites) == 0:
		return fmt.Errorf("node %v has no pending write", n.id)
	case a.hasFlag("full"):
		n.finishWrite(fmt.Errorf("write: %w", raft.ErrDiskFull))
	case a.hasFlag("error"):
		n.finishWrite(errors.New("sync: input/output error"))
	default:
		n.finishWrite(nil)
	}
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) apply(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	switch {
	case err != nil:
		return err
	case n.pendingApply.Last > 0:
		n.finishApply()
	case n.pendingInstall != nil:
		n.finishInstall()
	default:
		return fmt.Errorf("node %v has no pending apply job", n.id)
	}
	n.runUntilIdle()
	return nil
}

// fetch completes the node's oldest pending disk read for a peer.
func (w *scriptWorld) fetch(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err == nil && len(n.fetches) == 0 {
		err = fmt.Errorf("node %v has no pending fetch", n.id)
	}
	if err != nil {
		return err
	}
	n.finishFetch()
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) stream(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	to, err := a.peer(a.word(1))
	if err != nil {
		return err
	}
	for _, req := range n.snapshots {
		if req.To == to {
			n.stream(req, a.word(2))
			return nil
		}
	}
	return fmt.Errorf("node %v has no pending snapshot for %v", n.id, to)
}

// offer delivers the saved snapshot again.
func (w *scriptWorld) offer(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err == nil && w.savedSnapshot == nil {
		err = errors.New("no snapshot was saved with keep")
	}
	if err != nil {
		return err
	}
	n.receiveSnapshot(w.savedSnapshot)
	return nil
}

func (w *scriptWorld) checkpoint(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	n.machine.durable = n.machine.state.clone()
	n.engine.Durable(n.machine.durable.meta.Index)
	n.runUntilIdle()
	return nil
}

func (w *scriptWorld) dropState(a scriptArgs) error {
	n, err := w.stoppedNode(a)
	if err == nil {
		n.machine = scriptMachine{}
	}
	return err
}

func (w *scriptWorld) truncate(a scriptArgs) error {
	n, err := w.stoppedNode(a)
	if err != nil {
		return err
	}
	from, err := a.number("from", 0)
	if i := raft.Index(from); err == nil && i > n.disk.base.Index && i <= n.disk.last() {
		n.disk.entries = n.disk.entries[:i-n.disk.base.Index-1]
		return nil
	}
	return errors.Join(err, fmt.Errorf("log has no entry %d", from))
}

func (w *scriptWorld) stoppedNode(a scriptArgs) (*scriptNode, error) {
	n, err := w.node(a, a.word(0))
	if err == nil && n.engine != nil {
		err = fmt.Errorf("node %v is up", n.id)
	}
	return n, err
}

// crash kills a node. Some of its pending writes may reach the disk without being acknowledged.
func (w *scriptWorld) crash(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	written, err := a.number("written", 0)
	if err != nil || written > len(n.pendingWrites) {
		return errors.Join(err, fmt.Errorf("node has %d pending writes", len(n.pendingWrites)))
	}
	if writeErr := n.disk.write(n.pendingWrites[:written]); writeErr != nil {
		w.reportViolation("%v: %v", n.id, writeErr)
	}
	n.stop()
	return nil
}

func (w *scriptWorld) restart(a scriptArgs) error {
	n, err := w.stoppedNode(a)
	if err != nil {
		return err
	}
	return n.start()
}

// wipe restarts a node with an empty disk and a new peer ID.
func (w *scriptWorld) wipe(a scriptArgs) error {
	n, err := w.node(a, a.word(0))
	if err != nil {
		return err
	}
	id, err := a.peer(a.value("as"))
	if err != nil {
		return err
	}
	n.stop()
	n.id, n.opt.ID = id, id
	n.disk = scriptDisk{votes: make(map[raft.Term]raft.PeerID)}
	n.machine = scriptMachine{}
	w.sortNodes()
	return n.start()
}

func (w *scriptWorld) lowDisk(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	n.engine.LowDisk(!a.hasFlag("off"))
	n.runUntilIdle()
	return nil
}
