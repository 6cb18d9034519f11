package main

import (
	"encoding/binary"
	"sync"
)

// commandBytes is the size of every command.
const commandBytes = 128

// summary is the entire state of a state machine: the number of applied commands and a digest that
// depends on their order.
type summary struct {
	Commands uint64
	Digest   uint64
}

func (s *summary) add(command []byte) {
	const prime = 1099511628211 // FNV-1a 64-bit prime
	s.Commands++
	s.Digest = (s.Digest ^ binary.LittleEndian.Uint64(command)) * prime
}

// machine is the state machine of one node. Adapters hold mu while they apply a batch of commands.
type machine struct {
	mu sync.Mutex // guards summary
	summary
}

func (m *machine) state() summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.summary
}

// command is a proposal payload: the proposer's ID and a sequence number, followed by padding.
type command [commandBytes]byte

func (c *command) set(proposer int, seq uint64) {
	binary.LittleEndian.PutUint64(c[:], uint64(proposer)<<40|seq)
}

// proposerOf returns the ID of the proposer that sent command c.
func proposerOf(c []byte) int { return int(binary.LittleEndian.Uint64(c) >> 40) }
