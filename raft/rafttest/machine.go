package rafttest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/lockd/lockd/raft"
)

// Machine is a raft.StateMachine that can simulate crashes and data loss.
type Machine interface {
	raft.StateMachine
	// Crash discards all changes that are not durable.
	Crash()
	// Lose discards the entire state, as if it had been found corrupt.
	Lose()
	// Applied returns the position of the last applied entry and a hash of the state.
	Applied() (raft.Position, uint64)
}

// Process can be implemented by a Machine to receive lifecycle notifications for its node. Its
// methods must not call any Node method other than After.
type Process interface {
	// Started is called when the process starts.
	Started()
	// Standing is called with the new SoftState when the node's role, term, leader or configuration
	// changes.
	Standing(s raft.SoftState)
	// Resumed is called when the process resumes, with the duration of the pause.
	Resumed(paused time.Duration)
	// Ended is called when the process exits, before any restart.
	Ended()
}

// registers is a Machine with a small set of integer registers. Its durable state lags behind its
// applied state.
type registers struct {
	rand *rand.Rand
	// flushProbability is the probability that a batch makes the state durable.
	flushProbability float64
	state            registerState
	durable          registerState
	unsynced         raft.Index // first entry that the durable state may not include; zero if there is no limit
}

type registerState struct {
	meta   raft.SnapshotMeta
	hash   uint64 // hash of all applied commands
	values [registerCount]uint64
}

const registerCount = 8

// newRegisters returns empty registers whose state becomes durable after each batch with the given
// probability.
func newRegisters(r *rand.Rand, flushProbability float64) *registers {
	return &registers{rand: r, flushProbability: flushProbability}
}

// registerCommand encodes a command that writes value to a register. The value identifies the
// command and must be unique.
func registerCommand(register int, value uint64, padding int) []byte {
	b := make([]byte, 9, 9+padding)
	b[0] = byte(register % registerCount)
	binary.LittleEndian.PutUint64(b[1:], value)
	return b[:9+padding]
}

// registerCommandID returns the value that identifies a command encoded by registerCommand.
func registerCommandID(data []byte) (id uint64, ok bool) {
	_, id, ok = decodeRegisterCommand(data)
	return id, ok
}

// decodeRegisterCommand decodes a command encoded by registerCommand.
func decodeRegisterCommand(data []byte) (register int, value uint64, ok bool) {
	if len(data) < 9 || data[0] >= registerCount {
		return 0, 0, false
	}
	return int(data[0]), binary.LittleEndian.Uint64(data[1:]), true
}

// Apply implements raft.StateMachine. The result of each command is the previous value of its
// register.
func (r *registers) Apply(b raft.Batch) {
	for i, e := range b.Entries {
		r.state.meta.Position = e.Position()
		if e.Kind() != raft.KindCommand {
			continue
		}
		register, value, ok := decodeRegisterCommand(e.Data())
		if !ok {
			continue
		}
		b.Results[i] = r.state.values[register]
		r.state.values[register] = value
		r.state.hash = mix(r.state.hash, value)
	}
	r.state.meta.Config, r.state.meta.Installed = b.Config, false
	if r.rand.Float64() < r.flushProbability && (r.unsynced == 0 || r.state.meta.Index < r.unsynced) {
		r.durable = r.state
	}
}

// LogSynced implements raft.EarlyApplier.
func (r *registers) LogSynced(i raft.Index) { r.unsynced = max(r.unsynced, i+1) }

// Mark returns the metadata of the durable state.
func (r *registers) Mark() raft.SnapshotMeta { return r.durable.meta }

// Applied implements Machine.
func (r *registers) Applied() (raft.Position, uint64) {
	hash := r.state.hash
	for _, v := range r.state.values {
		hash = mix(hash, v)
	}
	return r.state.meta.Position, hash
}

// Crash implements Machine.
func (r *registers) Crash() { r.state, r.unsynced = r.durable, 0 }

// Lose implements Machine.
func (r *registers) Lose() { r.state, r.durable = registerState{}, registerState{} }

// Snapshot implements raft.StateMachine. It randomly returns the current or the durable state.
func (r *registers) Snapshot() (raft.Snapshot, error) {
	s := r.state
	if r.rand.IntN(2) == 0 {
		s = r.durable
	}
	if s.meta.Index == 0 {
		return nil, errors.New("rafttest: cannot snapshot an empty state")
	}
	b := binary.LittleEndian.AppendUint64(nil, s.hash)
	for _, v := range s.values {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return &registersSnapshot{Reader: bytes.NewReader(b), meta: s.meta}, nil
}

type registersSnapshot struct {
	io.Reader
	meta raft.SnapshotMeta
}

func (s *registersSnapshot) Mark() raft.SnapshotMeta { return s.meta }
func (s *registersSnapshot) Close() error            { return nil }

// Restore implements raft.StateMachine.
func (r *registers) Restore(meta raft.SnapshotMeta, src io.Reader) (raft.Installation, error) {
	var b [8 * (1 + registerCount)]byte
	if _, err := io.ReadFull(src, b[:]); err != nil {
		return nil, fmt.Errorf("rafttest: restore: %w", err)
	}
	s := registerState{meta: meta, hash: binary.LittleEndian.Uint64(b[:])}
	s.meta.Installed = true
	for i := range s.values {
		s.values[i] = binary.LittleEndian.Uint64(b[8*(i+1):])
	}
	return &registersInstallation{r, s}, nil
}

type registersInstallation struct {
	machine *registers
	state   registerState
}

func (i *registersInstallation) Commit() error {
	i.machine.state, i.machine.durable = i.state, i.state
	return nil
}

func (i *registersInstallation) Discard() {}
