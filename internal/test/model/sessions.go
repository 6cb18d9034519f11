package model

import (
	"cmp"
	"slices"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

func (m *Model) alive(life session.Life) *client {
	if s := m.living[life.ID]; s != nil && s.Life == life {
		return s
	}
	return nil
}

// belongs gives a session to who uses it, unless he would have more than he may by that. A session that belonged to nobody is his in any case.
func (m *Model) belongs(s *client, to *locktable.Account) bool {
	before := s.account
	if to == nil || before == to.Name {
		return true
	}
	s.account = to.Name
	u := m.usage(to.Name)
	if before == "" || (to.Sessions == 0 || u.Sessions <= int(to.Sessions)) && (to.Holds == 0 || u.Holds+u.Waits <= int(to.Holds)) && (to.Waits == 0 || u.Waits <= int(to.Waits)) {
		return true
	}
	s.account = before
	return false
}

func (s *client) onlyWaits() bool {
	for _, w := range s.waits {
		if w.outcome.Code == 0 {
			return len(s.holds) == 0
		}
	}
	return false
}

func (m *Model) open(c *locktable.Open) locktable.Reply {
	if c.TTL < session.TTLMin || c.TTL > session.TTLMax || c.Grace != 0 && (c.Grace < session.TTLMin || c.Grace > c.TTL) ||
		len(c.Metadata) > session.MetadataMax || m.version > 1 && c.ID == (session.ID{}) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s := m.living[c.ID]
	if s == nil {
		if c.For != nil {
			if c.For.Sessions > 0 && m.usage(c.For.Name).Sessions >= int(c.For.Sessions) {
				return locktable.Reply{Code: locktable.SessionQuota}
			}
		}
		s = &client{
			Terms:   session.Terms{Life: session.Life{ID: c.ID, Index: m.index}, TTL: c.TTL, Grace: c.Grace},
			results: map[uint64]result{}, holds: map[uint64]*hold{}, waits: map[uint64]*wait{},
		}
		m.belongs(s, c.For)
		m.living[c.ID] = s
		m.effect(locktable.Effect{Kind: locktable.Opened, Session: s.Life})
	}
	return locktable.Reply{Code: locktable.OK, Index: s.Life.Index}
}

// die ends a session: from here on it holds nothing and waits for nothing, though its records are still there.
func (m *Model) die(s *client, how locktable.How) {
	s.how, s.at, s.died = how, m.clock, m.index
	delete(m.living, s.Life.ID)
	m.dead = append(m.dead, s)
	m.effect(locktable.Effect{Kind: locktable.Ended, Session: s.Life, How: how})
}

// collect removes what the dead have, in the order in which they died, were opened and got it, and then grants what came free.
func (m *Model) collect() {
	slices.SortFunc(m.dead, func(a, b *client) int {
		return cmp.Or(cmp.Compare(a.died, b.died), cmp.Compare(a.Life.Index, b.Life.Index))
	})
	for _, s := range m.dead {
		type had struct {
			index, token uint64
			end          func()
		}
		var all []had
		for _, h := range s.holds {
			all = append(all, had{h.index, h.token, func() { m.end(h, s.how, s.at) }})
		}
		for _, w := range s.waits {
			all = append(all, had{w.index, ^uint64(0), func() { m.drop(w) }})
		}
		slices.SortFunc(all, func(a, b had) int { return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.token, b.token)) })
		for _, x := range all {
			x.end()
		}
	}
	m.dead = nil
	m.promoteFreed()
}

func (m *Model) tick() {
	for m.clock >= m.embargo && len(m.left) > 0 {
		m.readmit(m.left[0])
	}
	m.collect()
}

func (m *Model) endEmbargo() locktable.Reply {
	if m.version < locktable.VersionMinHold {
		return locktable.Reply{Code: locktable.Invalid}
	}
	m.embargo = min(m.embargo, m.clock)
	m.tick()
	return locktable.Reply{Code: locktable.OK}
}

// incarnate starts a new cluster from the state of a backup. It ends all sessions and pauses
// grants.
func (m *Model) incarnate(c *locktable.Incarnate) locktable.Reply {
	switch c.Incarnation {
	case [16]byte{}:
		return locktable.Reply{Code: locktable.Invalid}
	case m.incarnation:
		return locktable.Reply{Code: locktable.OK, Token: m.counter}
	}
	first := m.counter == 0 && m.incarnation == [16]byte{}
	seed := max(c.Seed, m.counter)
	if !first && !c.Exact {
		seed = max(seed, m.counter+1<<42)
	}
	if seed > locktable.SeedMax {
		return locktable.Reply{Code: locktable.Invalid}
	}
	if !first {
		pause := c.Wait
		if pause < 0 {
			pause = locktable.EmbargoMin
			for _, s := range m.living {
				pause = max(pause, s.TTL)
			}
		}
		if c.ResetEmbargo {
			m.embargo = 0
		}
		m.embargo = max(m.embargo, sum(m.clock, pause))
	}
	m.counter, m.incarnation = seed, c.Incarnation
	// Those that the incarnation before ended and nobody has collected yet end with this one, like the others.
	for _, s := range m.dead {
		s.at, s.died = m.clock, m.index
	}
	for terms := range m.Lives() {
		m.die(m.living[terms.Life.ID], locktable.Forgotten)
	}
	return locktable.Reply{Code: locktable.OK, Token: m.counter}
}
