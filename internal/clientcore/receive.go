package clientcore

import (
	"encoding/binary"
	"math"
	"time"
)

// Receive takes a message that arrived over the connection of a slot. A message that nobody waits for, be it late,
// doubled or wrong, is ignored.
func (c *Core) Receive(now time.Duration, s ConnID, msg Message) {
	c.advance(now)
	c.heard(s)
	switch msg := msg.(type) {
	case OpenAnswer:
		c.openAnswered(s, msg)
	case KeepAliveAnswer:
		if c.of(msg.Life, msg.Cluster) {
			c.keepAliveAnswered(s, msg)
		}
	case Answer:
		if c.of(msg.Life, msg.Cluster) {
			c.answered(s, msg)
		}
	case Revoked:
		if c.of(msg.Life, msg.Cluster) {
			c.calls.revoked(c, msg)
		}
	case CloseAnswer:
		c.closeAnswered(msg.Life)
	case NoQuorum: // a beat that comes a second later tries another node. When the cluster has lost its leader, every node tells this to everybody at once
		if s < slotCount && !c.links.of[s].cutOff {
			c.links.of[s].cutOff, c.links.of[s].cutAt = c.links.of[s].up, c.now
		}
	case Leads:
		c.links.led(s, msg.Itself)
	case OpenRequest, KeepAlive, Request, CloseRequest:
	}
	c.turn()
}

// of reports whether a message about a life is to be looked at. A message that shows by its cluster time that the own
// clock stood still ends the life instead.
func (c *Core) of(life Life, cluster time.Duration) bool {
	if c.phase != open || life != c.life {
		return false
	}
	if c.validity.stoodStill(c.now, cluster) {
		c.lose(LossClock)
		return false
	}
	return true
}

func (c *Core) openAnswered(s ConnID, a OpenAnswer) {
	if c.phase != opening || !c.opened.began || a.ID != c.life.ID || s >= slotCount {
		return
	}
	switch a.Code {
	case Done:
		if a.Index == 0 {
			return
		}
		c.phase = open
		c.links.prove(s)
		c.took(c.now - c.opened.first)
		c.life.Index = a.Index
		c.validity.extend(c.opened.first, a.Cluster)
		c.emit(Opened{Life: c.life})
		c.beatAt = c.opened.first + c.spread()
		c.openedOver(s)
	case Refused:
		c.calls.closeAll(c)
		c.stop(a.Body)
	default:
		c.opened.again = c.now + max(backoff(c.opened.tries), a.Wait)
		c.opened.tries++
	}
}

// openedOver makes the connection the primary one over which Open was answered. That it was does not say that KeepAlives will be: the node
// may pass on what the leader answers, and be behind in what it applies itself. Where half of what Open carries is used up there is no
// time to find out: the other connection, which was asked for long ago, stays.
func (c *Core) openedOver(s ConnID) {
	switch {
	case !c.links.of[s].up:
	case c.now < c.validity.jeopardy():
		c.prefer(s)
	default:
		c.links.primary, c.links.doubted = s, false
	}
}

// spread is the time to the first KeepAlive. It differs from session to session, so that those opened together do not
// beat together.
func (c *Core) spread() time.Duration {
	half := c.interval() / 2
	return half + time.Duration(c.drawn()*float64(half))
}

// drawn is a number from 0 to 1 that differs from session to session.
func (c *Core) drawn() float64 {
	drawn := binary.BigEndian.Uint16(c.cfg.ID[:]) ^ binary.BigEndian.Uint16(c.cfg.ID[4:]) // ids may all begin alike
	return float64(drawn) / math.MaxUint16
}

func (c *Core) keepAliveAnswered(s ConnID, a KeepAliveAnswer) {
	switch a.Code {
	case SessionUnknown:
		c.lose(LossUnknown)
	case Done:
		doubtful := c.doubtful()
		c.links.prove(s)
		k, ok := c.validity.confirm(a.Number, a.Cluster)
		if s < slotCount && a.Number >= c.links.of[s].number {
			c.links.of[s].number, c.links.of[s].asked = c.validity.next(s, a.Number)
		}
		if ok {
			c.took(c.now - k.at)
		}
		if ok && a.Number == c.validity.number {
			c.align(a.Cycle)
		}
		switch {
		case !ok:
		case k.slot == c.links.primary:
			c.hang(1 - k.slot)
		case doubtful && c.links.of[k.slot].up:
			c.prefer(k.slot)
		}
	default: // not renewed, which is not expired: a later one may be
	}
}

// align moves the next KeepAlive to the middle of a cycle of the node, which has just begun one. So the KeepAlives of all its clients arrive
// together. It never moves to later, and by no more than a quarter of the wait.
func (c *Core) align(cycle time.Duration) {
	if wait := c.beatAt - c.now; cycle > 0 && cycle <= wait/4 {
		c.beatAt -= (wait - cycle/2) % cycle
	}
}

func (c *Core) answered(s ConnID, a Answer) {
	if a.Code == SessionUnknown {
		c.lose(LossUnknown)
		return
	}
	if a.Code != Retry {
		c.links.prove(s)
	}
	c.calls.answered(c, s, a)
	if c.links.doubted && s == 1-c.links.primary && c.links.of[s].up && a.Code != Retry {
		c.prefer(s)
	}
}

func (c *Core) closeAnswered(life Life) {
	for i := range c.old {
		if c.old[i].life == life {
			c.old = append(c.old[:i], c.old[i+1:]...)
			return
		}
	}
}
