package rafttest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockd/lockd/raft"
)

// send puts messages in flight, dropping those on cut links. For a large batch, it prints only the
// first and the last.
func (w *scriptWorld) send(ms []raft.Message) {
	const maxPrinted = 20
	for i, m := range ms {
		line := formatMessage(m)
		if w.cutLinks[scriptLink{m.From.Node, m.To.Node}] || messageName(m) == w.droppedType {
			line += " (cut off)"
		} else {
			w.inFlight = append(w.inFlight, m)
		}
		switch {
		case len(ms) <= maxPrinted || i == 0 || i == len(ms)-1:
			w.verbosef("%s", line)
		case i == 1:
			w.verbosef("...")
		}
	}
}

// deliverBatch delivers messages to their common recipient in one loop iteration.
func (w *scriptWorld) deliverBatch(ms []raft.Message) {
	for _, n := range w.nodes {
		if n.id == ms[0].To && n.engine != nil {
			n.engine.Receive(n.now(), ms)
			n.runUntilIdle()
		}
	}
}

// filter splits list into the messages that match the arguments and the rest.
func (a scriptArgs) filter(list []raft.Message) (matched, rest []raft.Message, err error) {
	limit, err := a.number("n", len(list))
	if err != nil {
		return nil, list, err
	}
	for _, m := range list {
		matches := (a.value("from") == "" || a.value("from") == m.From.String()) &&
			(a.value("to") == "" || a.value("to") == m.To.String()) &&
			(a.value("type") == "" || a.value("type") == messageName(m))
		if matches && len(matched) < limit {
			matched = append(matched, m)
		} else {
			rest = append(rest, m)
		}
	}
	if len(matched) == 0 {
		err = errors.New("no such message")
	}
	return matched, rest, err
}

func (w *scriptWorld) deliver(a scriptArgs) error {
	matched, rest, err := a.filter(w.inFlight)
	w.inFlight = rest
	for len(matched) > 0 {
		batch := matched[:1]
		if a.hasFlag("batch") {
			to := matched[0].To
			batch = slices.Clone(matched)
			batch = slices.DeleteFunc(batch, func(m raft.Message) bool { return m.To != to })
			matched = slices.DeleteFunc(matched, func(m raft.Message) bool { return m.To == to })
		} else {
			matched = matched[1:]
		}
		w.indent = ""
		for _, m := range batch {
			w.printf("%s", formatMessage(m))
		}
		w.indent = "  "
		w.deliverBatch(batch)
	}
	return err
}

func (w *scriptWorld) drop(a scriptArgs) error {
	matched, rest, err := a.filter(w.inFlight)
	w.inFlight = rest
	w.printMessages(matched)
	return err
}

func (w *scriptWorld) duplicate(a scriptArgs) error {
	matched, _, err := a.filter(w.inFlight)
	w.inFlight = append(w.inFlight, matched...)
	w.printMessages(matched)
	return err
}

func (w *scriptWorld) hold(a scriptArgs) error {
	matched, rest, err := a.filter(w.inFlight)
	w.inFlight, w.heldMessages = rest, append(w.heldMessages, matched...)
	w.printMessages(matched)
	return err
}

func (w *scriptWorld) release(a scriptArgs) error {
	matched, rest, err := a.filter(w.heldMessages)
	w.heldMessages, w.inFlight = rest, append(w.inFlight, matched...)
	w.printMessages(matched)
	return err
}

func (w *scriptWorld) reverse(scriptArgs) error {
	slices.Reverse(w.inFlight)
	w.printMessages(w.inFlight)
	return nil
}

func (w *scriptWorld) network(scriptArgs) error {
	w.printMessages(w.inFlight)
	for _, m := range w.heldMessages {
		w.printf("%s (held)", formatMessage(m))
	}
	return nil
}

func (w *scriptWorld) printMessages(ms []raft.Message) {
	for _, m := range ms {
		w.printf("%s", formatMessage(m))
	}
}

// cut cuts a link in one direction (->) or both (--). Messages already in flight are unaffected.
func (w *scriptWorld) cut(a scriptArgs) error {
	links, err := a.links()
	for _, l := range links {
		w.cutLinks[l] = true
	}
	return err
}

// links parses the arguments N -> M or N -- M.
func (a scriptArgs) links() ([]scriptLink, error) {
	from, err1 := a.peer(a.word(0))
	to, err2 := a.peer(a.word(2))
	forward, reverse := scriptLink{from.Node, to.Node}, scriptLink{to.Node, from.Node}
	switch {
	case err1 != nil || err2 != nil:
		return nil, errors.Join(err1, err2)
	case a.word(1) == "->":
		return []scriptLink{forward}, nil
	case a.word(1) == "--":
		return []scriptLink{forward, reverse}, nil
	}
	return nil, fmt.Errorf("invalid link direction %q (want -> or --)", a.word(1))
}

// isolate cuts all links to and from the given nodes. Messages already in flight are unaffected.
func (w *scriptWorld) isolate(a scriptArgs) error {
	nodes, err := w.selectNodes(a, 0)
	for _, n := range nodes {
		for _, other := range w.nodes {
			if other.id.Node != n.id.Node {
				w.cutLinks[scriptLink{n.id.Node, other.id.Node}] = true
				w.cutLinks[scriptLink{other.id.Node, n.id.Node}] = true
			}
		}
	}
	return err
}

// heal restores the given link, or all links.
func (w *scriptWorld) heal(a scriptArgs) error {
	if len(a.words()) == 0 {
		clear(w.cutLinks)
		return nil
	}
	links, err := a.links()
	for _, l := range links {
		delete(w.cutLinks, l)
	}
	return err
}
