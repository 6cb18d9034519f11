package rafttest

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/lockd/lockd/raft"
)

// memStorage is an in-memory raft.Storage whose writes are immediately durable. It serves as the
// log of a simulated node, or as a model of the data that another Storage has made durable.
type memStorage struct {
	hard      raft.HardState
	base      raft.SnapshotMeta
	entries   []raft.Entry
	logHashes []uint64 // hash of the log up to each entry
	baseHash  uint64   // hash of the log up to base
	logHashAt func(raft.Position) uint64
	// If set, onAppend is called with each appended entry and its log hash, and onWrite is called
	// after each raft.Write.
	onAppend func(e raft.Entry, logHash uint64)
	onWrite  func(raft.Write)
}

var _ raft.Storage = (*memStorage)(nil)

func (l *memStorage) last() raft.Index { return l.base.Index + raft.Index(len(l.entries)) }

// term returns the term of the entry at index i, or false if that entry is not in the log.
func (l *memStorage) term(i raft.Index) (raft.Term, bool) {
	switch {
	case i == l.base.Index:
		return l.base.Term, true
	case i < l.base.Index || i > l.last():
		return 0, false
	}
	return l.entries[i-l.base.Index-1].Term(), true
}

func (l *memStorage) lastPosition() raft.Position {
	t, _ := l.term(l.last())
	return raft.Position{Index: l.last(), Term: t}
}

// covers reports whether the log contains the entry at p or has been compacted past it.
func (l *memStorage) covers(p raft.Position) bool {
	t, ok := l.term(p.Index)
	return p.Index < l.base.Index || (ok && t == p.Term)
}

// Load implements raft.Storage.
func (l *memStorage) Load() (raft.State, error) {
	s := raft.State{Hard: l.hard, Base: l.base, Last: l.last()}
	for _, e := range l.entries {
		if n := len(s.Runs); n == 0 || s.Runs[n-1].Term != e.Term() {
			s.Runs = append(s.Runs, raft.TermRun{First: e.Index(), Term: e.Term()})
		}
		if e.Kind() == raft.KindConfig {
			s.Configs = append(s.Configs, e)
		}
	}
	return s, nil
}

// Write implements raft.Storage.
func (l *memStorage) Write(ws []raft.Write) error {
	for _, w := range ws {
		if err := l.apply(w); err != nil {
			return err
		}
		if l.onWrite != nil {
			l.onWrite(w)
		}
	}
	return nil
}

func (l *memStorage) apply(w raft.Write) error {
	if w.Reset.Index > 0 {
		l.base = w.Reset
		l.entries = nil
		l.logHashes = nil
		l.base.Installed = false
		if l.logHashAt != nil {
			l.baseHash = l.logHashAt(w.Reset.Position)
		}
	}
	if w.Hard != (raft.HardState{}) {
		l.hard = w.Hard
	}
	if i := w.TruncateFrom; i > 0 {
		if i <= l.base.Index || i > l.last()+1 {
			return fmt.Errorf("rafttest: truncate from %d: log contains entries %d to %d", i, l.base.Index+1, l.last())
		}
		n := i - l.base.Index - 1
		l.entries, l.logHashes = slices.Clip(l.entries[:n]), l.logHashes[:n]
	}
	for _, e := range w.Entries {
		if e.Index() != l.last()+1 {
			return fmt.Errorf("rafttest: entry %d does not follow last index %d", e.Index(), l.last())
		}
		logHash := l.hashWith(e)
		l.entries = append(l.entries, e)
		l.logHashes = append(l.logHashes, logHash)
		if l.onAppend != nil {
			l.onAppend(e, logHash)
		}
	}
	return nil
}

// hashWith returns the hash of the log with e appended.
func (l *memStorage) hashWith(e raft.Entry) uint64 {
	prev := l.baseHash
	if n := len(l.logHashes); n > 0 {
		prev = l.logHashes[n-1]
	}
	return mix(mix(prev, entryChecksum(e)), uint64(e.Term()))
}

// entryChecksum returns the checksum stored in e, which covers the whole entry.
func entryChecksum(e raft.Entry) uint64 { return uint64(binary.LittleEndian.Uint32(e.Bytes()[4:])) }

// Read implements raft.Storage.
func (l *memStorage) Read(lo, hi raft.Index, maxBytes int) ([]raft.Entry, error) {
	if lo <= l.base.Index {
		return nil, fmt.Errorf("rafttest: read entry %d: first index is %d: %w", lo, l.base.Index+1, raft.ErrCompacted)
	}
	if hi < lo || lo > l.last() {
		return nil, fmt.Errorf("rafttest: read entries %d to %d: last index is %d", lo, hi, l.last())
	}
	all := l.entries[lo-l.base.Index-1 : min(hi, l.last())-l.base.Index]
	n, size := 1, all[0].Size()
	for n < len(all) && size+all[n].Size() <= maxBytes {
		size += all[n].Size()
		n++
	}
	return all[:n:n], nil
}

// Compact implements raft.Storage.
func (l *memStorage) Compact(upTo raft.Index) (raft.Position, error) {
	upTo = min(upTo, l.last())
	if upTo <= l.base.Index {
		return l.base.Position, nil
	}
	n := upTo - l.base.Index
	for _, e := range l.entries[:n] {
		if e.Kind() != raft.KindConfig {
			continue
		}
		config, err := raft.DecodeConfig(e.Index(), e.Data())
		if err != nil {
			return raft.Position{}, fmt.Errorf("rafttest: entry %d: %w", e.Index(), err)
		}
		l.base.Config = config
	}
	l.base.Position = l.entries[n-1].Position()
	l.baseHash = l.logHashes[n-1]
	l.entries, l.logHashes = l.entries[n:], l.logHashes[n:]
	return l.base.Position, nil
}

// Close implements raft.Storage. It does nothing.
func (l *memStorage) Close() error { return nil }

// config returns the latest configuration in the log.
func (l *memStorage) config() (raft.Config, error) { return l.configBefore(l.last() + 1) }

// configBefore returns the configuration in effect just before index i.
func (l *memStorage) configBefore(i raft.Index) (raft.Config, error) {
	for _, e := range slices.Backward(l.entries) {
		if e.Kind() == raft.KindConfig && e.Index() < i {
			return raft.DecodeConfig(e.Index(), e.Data())
		}
	}
	return l.base.Config, nil
}

// hash returns a hash of the whole log.
func (l *memStorage) hash() uint64 {
	if n := len(l.logHashes); n > 0 {
		return l.logHashes[n-1]
	}
	return l.baseHash
}
