package rafttest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/raft"
)

// scriptWorld holds the state of a running script: the nodes, the network, the time and the output.
type scriptWorld struct {
	now           time.Duration
	nodes         []*scriptNode // sorted by PeerID
	inFlight      []raft.Message
	heldMessages  []raft.Message
	cutLinks      map[scriptLink]bool
	droppedType   string          // name of a message type that the network never delivers
	savedSnapshot *scriptSnapshot // saved for the offer command
	requests      map[*raft.Request]string

	out    strings.Builder
	brief  bool   // print only roles, results and snapshots
	indent string // prefix for the effects of a delivered message

	leaders    map[raft.Term]raft.PeerID
	applied    map[raft.Index]string
	violations []string
}

// scriptLink is a directed link between two nodes.
type scriptLink struct{ from, to raft.NodeID }

func newScriptWorld() *scriptWorld {
	return &scriptWorld{
		cutLinks: make(map[scriptLink]bool),
		requests: make(map[*raft.Request]string),
		leaders:  make(map[raft.Term]raft.PeerID),
		applied:  make(map[raft.Index]string),
	}
}

// cluster resets the world. Members start with the initial configuration on disk, and spare nodes
// start with an empty disk.
func (w *scriptWorld) cluster(a scriptArgs) error {
	*w = *newScriptWorld()
	w.droppedType = a.value("drop")
	config, err := a.config()
	if err != nil {
		return err
	}
	spare, err := a.peerList("spare")
	if err != nil {
		return err
	}
	opt, engine, err := scriptOptions(a)
	if err != nil {
		return err
	}
	for _, p := range slices.Concat(config.Peers(), spare) {
		n := &scriptNode{
			w:          w,
			id:         p.ID,
			opt:        opt,
			engineOpt:  engine,
			autoDisk:   true,
			autoApply:  true,
			autoStream: true,
			autoFetch:  true,
		}
		n.opt.ID, n.opt.Seed = p.ID, uint64(p.ID.Node)
		n.disk.votes = make(map[raft.Term]raft.PeerID)
		if config.Contains(p.ID) {
			first := raft.NewEntry(raft.Position{Index: 1, Term: 1}, raft.KindConfig, config.AppendBinary(nil))
			err = errors.Join(err,
				n.disk.write([]raft.Write{{Hard: raft.HardState{Term: 1}, Entries: []raft.Entry{first}}}))
		}
		w.nodes = append(w.nodes, n)
	}
	w.sortNodes()
	for _, n := range w.nodes {
		err = errors.Join(err, n.start())
	}
	w.out.Reset()
	return err
}

func (w *scriptWorld) sortNodes() {
	slices.SortFunc(w.nodes, func(a, b *scriptNode) int { return a.id.Compare(b.id) })
}

func scriptOptions(a scriptArgs) (o raft.Options, e raft.EngineOptions, err error) {
	for key, dst := range map[string]*int{
		"inflight": &o.MaxInflight, "inflight-bytes": &o.MaxInflightBytes, "append-bytes": &o.MaxAppendBytes,
		"uncommitted": &o.MaxUncommittedBytes, "cache": &o.CacheBytes, "keep": &e.KeepEntries,
	} {
		n, parseErr := a.number(key, 0)
		*dst, err = n, errors.Join(err, parseErr)
	}
	for key, dst := range map[string]*time.Duration{"heartbeat": &o.Heartbeat, "stall": &o.DiskStall} {
		d, parseErr := a.duration(a.value(key))
		*dst, err = d, errors.Join(err, parseErr)
	}
	return o, e, err
}

// node returns the node with peer ID s.
func (w *scriptWorld) node(a scriptArgs, s string) (*scriptNode, error) {
	id, err := a.peer(s)
	if err != nil {
		return nil, err
	}
	for _, n := range w.nodes {
		if n.id == id {
			return n, nil
		}
	}
	return nil, fmt.Errorf("unknown node %v", id)
}

// runningNode is like node, but returns an error if the node is down.
func (w *scriptWorld) runningNode(a scriptArgs, s string) (*scriptNode, error) {
	n, err := w.node(a, s)
	if err == nil && n.engine == nil {
		err = fmt.Errorf("node %v is down", n.id)
	}
	return n, err
}

// selectNodes returns the nodes named by the positional arguments from index i on, or all nodes if
// there are none.
func (w *scriptWorld) selectNodes(a scriptArgs, i int) ([]*scriptNode, error) {
	words := a.words()
	if len(words) <= i {
		return w.nodes, nil
	}
	var list []*scriptNode
	for _, s := range words[i:] {
		n, err := w.node(a, s)
		if err != nil {
			return nil, err
		}
		list = append(list, n)
	}
	return list, nil
}

// tick advances time and fires timers in order. It delivers no messages.
func (w *scriptWorld) tick(a scriptArgs) error {
	d, err := a.duration(a.word(0))
	if err != nil {
		return err
	}
	return w.runTimers(d, func() error { return nil })
}

// run advances time, delivering all messages immediately.
func (w *scriptWorld) run(a scriptArgs) error {
	d, err := a.duration(a.word(0))
	if err != nil {
		return err
	}
	w.brief = !a.hasFlag("all")
	if err := w.drainNetwork(); err != nil {
		return err
	}
	return w.runTimers(d, w.drainNetwork)
}

func (w *scriptWorld) runTimers(d time.Duration, afterTimer func() error) error {
	const maxSteps = 1_000_000
	target := w.now + d
	for range maxSteps {
		var next *scriptNode
		for _, n := range w.nodes {
			if n.engine != nil && n.deadline() <= target && (next == nil || n.deadline() < next.deadline()) {
				next = n
			}
		}
		if next == nil {
			w.now = target
			return nil
		}
		w.now = max(w.now, next.deadline())
		next.wake()
		if err := afterTimer(); err != nil {
			return err
		}
	}
	return errors.New("time is not advancing: a timer keeps firing")
}

// advance moves clocks forward without firing timers.
func (w *scriptWorld) advance(a scriptArgs) error {
	d, err := a.duration(a.word(0))
	if err != nil {
		return err
	}
	if len(a.words()) == 1 {
		w.now += d
		return nil
	}
	nodes, err := w.selectNodes(a, 1)
	for _, n := range nodes {
		n.skew += d
	}
	return err
}

func (w *scriptWorld) wake(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	n.wake()
	return nil
}

// campaign advances one node's clock until it starts an election.
func (w *scriptWorld) campaign(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	const maxSteps = 100
	for range maxSteps {
		if role := n.engine.SoftState().Role; role != raft.Follower {
			return nil
		}
		if n.deadline() > w.now+time.Hour {
			break
		}
		n.skew += max(0, n.deadline()-w.now)
		n.wake()
	}
	return fmt.Errorf("%v does not stand for election", n.id)
}

// elect makes a node the leader and replicates its first entry to all reachable nodes.
func (w *scriptWorld) elect(a scriptArgs) error {
	w.brief = true
	w.now += time.Second // let the other nodes time out on any previous leader
	if err := w.campaign(a); err != nil {
		return err
	}
	if err := w.settleAll(); err != nil {
		return err
	}
	n, err := w.runningNode(a, a.word(0))
	if err == nil && n.engine.SoftState().Role != raft.Leader {
		err = fmt.Errorf("%v was not elected", n.id)
	}
	return err
}

// settle delivers all messages and completes all automatic jobs.
func (w *scriptWorld) settle(a scriptArgs) error {
	w.brief = !a.hasFlag("all")
	return w.settleAll()
}

// settleAll runs the cluster until it is idle. It also advances each leader's clock slightly,
// because a leader delays announcing a new commit index in order to piggyback it on another
// message.
func (w *scriptWorld) settleAll() error {
	const commitDelay = 5 * time.Millisecond
	if err := w.drainNetwork(); err != nil {
		return err
	}
	for _, n := range w.nodes {
		if n.engine != nil && n.engine.SoftState().Role == raft.Leader {
			n.skew += commitDelay
			if n.deadline() <= w.now {
				n.wake()
			}
		}
	}
	return w.drainNetwork()
}

func (w *scriptWorld) drainNetwork() error {
	const maxSteps = 100_000
	for range maxSteps {
		switch {
		case len(w.inFlight) > 0:
			m := w.inFlight[0]
			w.inFlight = w.inFlight[1:]
			w.deliverBatch([]raft.Message{m})
		case !w.streamNext():
			return nil
		}
	}
	return errors.New("cluster did not settle")
}

// streamNext sends the first pending snapshot of a node in automatic mode, and reports whether
// there was one.
func (w *scriptWorld) streamNext() bool {
	for _, n := range w.nodes {
		if n.autoStream && n.engine != nil && len(n.snapshots) > 0 {
			n.stream(n.snapshots[0], "")
			return true
		}
	}
	return false
}

func (w *scriptWorld) reportViolation(format string, args ...any) {
	w.violations = append(w.violations, fmt.Sprintf(format, args...))
}
