package checker

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Limits of the linearizability search, whose running time is exponential in the worst case.
const (
	maxSearchOperations  = 200
	maxSearchProcesses   = 10
	defaultSearchTimeout = 10 * time.Second
)

// step is an operation on one lock in the linearizability search. A hold that was never released
// has an implicit end step at some time after its validity deadline.
type step struct {
	kind        stepKind
	token       uint64
	oldToken    uint64 // old token, for stepHandOver
	mode        Mode
	limit       int
	knownTokens map[uint64]bool // tokens that appear in the history, for stepQuery
	op          *Operation      // nil for an implicit end
}

type stepKind uint8

const (
	stepGrant stepKind = iota
	stepEnd
	stepHandOver
	stepQuery
)

// holder is a current holder of the lock.
type holder struct {
	token uint64
	mode  Mode
	limit int
}

// lockState is the state of a lock in the search.
type lockState struct {
	highestToken uint64
	holders      []holder
}

// checkLinearizability uses Porcupine to search for a linearization of each lock's operations. It
// uses only what the client library reported, not the log or internal/test/model. Its specification
// is just mutual exclusion and increasing tokens.
//
// The holds whose tokens are in minHoldTokens may end at any time after their release starts.
func checkLinearizability(h *History, minHoldTokens map[uint64]bool, o Options, r *report) error {
	byKey := map[string][]*Operation{}
	for i := range h.Operations {
		switch op := &h.Operations[i]; op.Kind {
		case Acquire, Release, HandOver, Query, Held:
			for _, key := range op.Keys {
				byKey[key] = append(byKey[key], op)
			}
		case Renew, SetValue, Lost, Write, Shard:
		}
	}
	for _, key := range sortedKeys(byKey) {
		steps, processes := buildSteps(byKey[key], o.SkewedProcesses)
		deferEnds(steps, minHoldTokens)
		if len(steps) > maxSearchOperations || processes > maxSearchProcesses {
			r.SkippedLocks++
			continue
		}
		r.SearchedLocks++
		result, info := porcupine.CheckOperationsVerbose(lockModel, steps,
			cmp.Or(o.SearchTimeout, defaultSearchTimeout))
		if result == porcupine.Ok {
			continue
		}
		text := fmt.Sprintf("history of lock %s is not linearizable", key)
		if result == porcupine.Unknown {
			text = fmt.Sprintf("linearizability search for lock %s timed out", key)
		}
		var details []any
		for _, op := range byKey[key] {
			details = append(details, op)
		}
		if o.Dir != "" {
			path := filepath.Join(o.Dir, fmt.Sprintf("search-%d.html", r.SearchedLocks))
			if err := writeVisualization(path, info); err != nil {
				return err
			}
			details = append(details, "visualization: "+path)
		}
		r.add("search", text, details...)
	}
	return nil
}

// deferEnds adjusts the release steps of holds that have a minimum hold time. Such a hold may end
// at any time after its release has started, even after the release has returned.
func deferEnds(steps []porcupine.Operation, minHoldTokens map[uint64]bool) {
	for i := range steps {
		if x, _ := steps[i].Input.(step); x.kind == stepEnd && minHoldTokens[x.token] {
			steps[i].Return = forever
		}
	}
}

func writeVisualization(path string, info porcupine.LinearizationInfo) error {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("checker: %w", err)
	}
	if err := cmp.Or(porcupine.Visualize(lockModel, info, f), f.Close()); err != nil {
		return fmt.Errorf("checker: write visualization: %w", err)
	}
	return nil
}

// stepBuilder converts the operations on one lock to steps.
type stepBuilder struct {
	steps          []porcupine.Operation
	clients        map[string]int
	knownTokens    map[uint64]bool  // tokens that appear in the history
	releasedTokens map[uint64]bool  // tokens that were released or handed over
	earliestEnd    map[uint64]int64 // earliest time at which each hold can end implicitly
	reentries      map[uint64]int   // reentrant acquires that are not yet released
}

// buildSteps returns the steps for one lock's operations and the number of processes involved.
func buildSteps(operations []*Operation, skewed []string) ([]porcupine.Operation, int) {
	s := &stepBuilder{
		clients:        map[string]int{},
		knownTokens:    map[uint64]bool{},
		releasedTokens: map[uint64]bool{},
		earliestEnd:    map[uint64]int64{},
		reentries:      map[uint64]int{},
	}
	for _, o := range operations {
		if _, ok := s.clients[o.Process]; !ok {
			s.clients[o.Process] = len(s.clients)
		}
		if o.Outcome != OK {
			s.addUnconfirmed(o)
			continue
		}
		s.addSuccessful(o)
		if _, held := s.earliestEnd[o.Token]; held && !slices.Contains(skewed, o.Process) {
			s.earliestEnd[o.Token] = max(s.earliestEnd[o.Token], o.ValidUntil)
		}
	}
	for i, token := range slices.Sorted(maps.Keys(s.earliestEnd)) {
		if !s.releasedTokens[token] {
			end := step{kind: stepEnd, token: token}
			s.steps = append(s.steps, porcupine.Operation{
				ClientId: len(s.clients) + i,
				Input:    end,
				Call:     s.earliestEnd[token],
				Return:   forever,
			})
		}
	}
	return s.steps, len(s.clients)
}

// addUnconfirmed handles an operation that did not succeed. A failed release or handover may still
// have ended the hold, so the hold may end at any time after that operation started.
func (b *stepBuilder) addUnconfirmed(o *Operation) {
	token := o.Token
	switch o.Kind {
	case HandOver:
		token = o.Previous
	case Release:
	default:
		return
	}
	if until, held := b.earliestEnd[token]; held {
		b.earliestEnd[token] = min(until, o.Call)
	}
}

func (b *stepBuilder) addSuccessful(o *Operation) {
	x := step{token: o.Token, mode: o.Mode, limit: o.Limit, knownTokens: b.knownTokens, op: o}
	call := o.Call
	switch o.Kind {
	case Acquire:
		if b.knownTokens[o.Token] && o.Reentrant {
			b.reentries[o.Token]++
			return
		}
		x.kind = stepGrant
		b.knownTokens[o.Token], b.earliestEnd[o.Token] = true, o.Call
	case HandOver:
		x.kind, x.oldToken = stepHandOver, o.Previous
		b.knownTokens[o.Token] = true
		b.earliestEnd[o.Token] = o.Call
		b.releasedTokens[o.Previous] = true
	case Release:
		if b.reentries[o.Token] > 0 {
			b.reentries[o.Token]--
			return
		}
		x.kind = stepEnd
		b.releasedTokens[o.Token] = true
		// A lease release can succeed after the lease has expired, if an earlier attempt had an
		// unknown outcome. The hold may therefore have ended before this release started.
		if o.Lease {
			call = min(call, b.earliestEnd[o.Token])
		}
	case Query:
		x.kind = stepQuery
	default:
		return
	}
	b.steps = append(b.steps,
		porcupine.Operation{ClientId: b.clients[o.Process], Input: x, Call: call, Return: o.Return})
}

// lockModel is the sequential specification of a single lock.
var lockModel = porcupine.Model{
	Init: func() any { return lockState{} },
	Equal: func(a, b any) bool {
		x, _ := a.(lockState)
		y, _ := b.(lockState)
		return x.equal(y)
	},
	Step: func(state, input, _ any) (bool, any) {
		before, _ := state.(lockState)
		x, _ := input.(step)
		return before.apply(x)
	},
	DescribeOperation: func(input, _ any) string {
		s, _ := input.(step)
		if s.op == nil {
			return fmt.Sprintf("token %d ends", s.token)
		}
		return s.op.String()
	},
	DescribeState: func(state any) string { return fmt.Sprintf("%+v", state) },
}

func (s lockState) equal(other lockState) bool {
	return s.highestToken == other.highestToken && slices.Equal(s.holders, other.holders)
}

func (s lockState) index(token uint64) int {
	return slices.IndexFunc(s.holders, func(h holder) bool { return h.token == token })
}

// apply reports whether x is legal in state s, and returns the resulting state.
func (s lockState) apply(x step) (bool, lockState) {
	switch x.kind {
	case stepGrant:
		if x.token <= s.highestToken || !s.admits(x.mode, x.limit) {
			return false, s
		}
		return true, lockState{x.token, append(slices.Clone(s.holders), holder{x.token, x.mode, x.limit})}
	case stepEnd:
		i := s.index(x.token)
		if i < 0 {
			return false, s
		}
		return true, lockState{s.highestToken, slices.Delete(slices.Clone(s.holders), i, i+1)}
	case stepHandOver:
		i := s.index(x.oldToken)
		if i < 0 || x.token <= s.highestToken {
			return false, s
		}
		next := lockState{x.token, slices.Clone(s.holders)}
		next.holders[i].token = x.token
		return true, next
	default:
		// A token that is not in the history was granted to a client that never received the
		// response, so the query cannot be checked.
		if x.knownTokens[x.token] || x.token == 0 {
			newest := uint64(0)
			for _, h := range s.holders {
				newest = max(newest, h.token)
			}
			return x.token == newest, s
		}
		return true, s
	}
}

func (s lockState) admits(mode Mode, limit int) bool {
	switch mode {
	case Slot:
		isFull := func(limit int) bool { return limit > 0 && len(s.holders) >= limit }
		return !isFull(limit) && !slices.ContainsFunc(s.holders, func(h holder) bool { return isFull(h.limit) })
	case Shared:
		return !slices.ContainsFunc(s.holders, func(h holder) bool { return h.mode != Shared })
	default:
		return len(s.holders) == 0
	}
}
