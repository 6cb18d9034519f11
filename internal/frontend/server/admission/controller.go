package admission

import (
	"container/list"
	"slices"
	"sync"
	"time"
)

// HelloGrace is how long a pending connection is protected from eviction by newer connections.
const HelloGrace = 250 * time.Millisecond

const (
	// minPending and maxPending bound the number of connection slots that are reserved for pending
	// connections, which have not sent their Hello yet.
	minPending = 16
	maxPending = 1024

	maxReadOnly     = 32 // maximum read-only clients beyond the client limit
	maxConnsPerNode = 2  // maximum connections per node; a further one evicts the oldest
	maxUnlisted     = 16 // maximum connections from nodes missing from the node list
)

// pendingSlots returns the number of slots to reserve for pending connections on a node with n
// other connections.
func pendingSlots(n int) int { return min(max(n/16, minPending), maxPending) }

// MaxClients returns the highest client limit that fits in a node's open file limit, maxFiles, if
// its HTTP port accepts httpConns connections.
func MaxClients(maxFiles uint64, httpConns int) int {
	const otherFiles = 256 // the log, the checkpoint and the remaining ports
	files := int(min(maxFiles, 1<<30))
	descriptors := files - min(httpConns+otherFiles, files/2)
	return max(1, descriptors-maxReadOnly-pendingSlots(descriptors))
}

// Controller decides which connections to admit. Each admitted connection occupies one slot, that
// is, one unit of the node's connection capacity. A value of type C identifies a connection, and
// the zero value of C means no connection. A Controller is safe for concurrent use.
type Controller[C comparable] struct {
	maxClients int

	mu            sync.Mutex // guards the fields below
	slots         map[C]*slot
	countByRole   [roleNode + 1]int // number of connections by role
	pending       list.List         // pending connections, oldest first
	connsByNode   map[uint64][]C    // connections by node ID, oldest first
	unlistedCount int               // number of connections from unlisted nodes
}

// role determines the limit that a connection counts toward.
type role uint8

const (
	rolePending role = iota
	roleClient
	roleReadOnly
	roleNode
)

// slot is the state of one admitted connection.
type slot struct {
	role        role
	acceptedAt  time.Time
	pendingElem *list.Element // element of Controller.pending; nil for other roles
	nodeID      uint64
	unlisted    bool
}

// NewController returns a controller that admits up to maxClients clients.
func NewController[C comparable](maxClients int) *Controller[C] {
	return &Controller[C]{maxClients: maxClients, slots: make(map[C]*slot), connsByNode: make(map[uint64][]C)}
}

// AdmitPending admits a new connection as pending. If all slots are taken, it evicts the oldest
// pending connection, which the caller must close. If the oldest pending connection is younger than
// [HelloGrace], AdmitPending neither evicts nor admits a connection, and returns how long the
// caller must wait before it retries.
func (c *Controller[C]) AdmitPending(conn C, now time.Time) (evicted C, retryAfter time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	used := c.countByRole[rolePending] + c.countByRole[roleClient] + c.countByRole[roleReadOnly]
	if used >= c.maxClients+maxReadOnly+pendingSlots(c.maxClients) {
		// Regular and read-only clients cannot fill all slots, so at least one connection is
		// pending.
		oldest, _ := c.pending.Front().Value.(C)
		retryAfter = HelloGrace - now.Sub(c.slots[oldest].acceptedAt)
		if retryAfter > 0 {
			return evicted, retryAfter
		}
		c.removeLocked(oldest)
		evicted = oldest
	}
	c.slots[conn] = &slot{acceptedAt: now, pendingElem: c.pending.PushBack(conn)}
	c.countByRole[rolePending]++
	return evicted, 0
}

// AdmitClient admits a pending connection as a client. If the client limit is reached and readOnly
// is true, it admits the connection as read-only instead. If no slot is available, ok is false.
func (c *Controller[C]) AdmitClient(conn C, readOnly bool) (asReadOnly, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.countByRole[roleClient] < c.maxClients:
		return false, c.setRoleLocked(conn, roleClient)
	case readOnly && c.countByRole[roleReadOnly] < maxReadOnly:
		return true, c.setRoleLocked(conn, roleReadOnly)
	}
	return false, false
}

// MakeReadOnly turns a regular client into a read-only client, and reports whether a read-only slot
// was available.
func (c *Controller[C]) MakeReadOnly(conn C) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.countByRole[roleReadOnly] < maxReadOnly && c.setRoleLocked(conn, roleReadOnly)
}

// MakeRegular turns a read-only client into a regular client, and reports whether a slot was
// available.
func (c *Controller[C]) MakeRegular(conn C) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.countByRole[roleClient] < c.maxClients && c.setRoleLocked(conn, roleClient)
}

// AdmitNode admits a pending connection from the node with the given ID. The argument listed
// specifies whether that node is in the cluster's node list. A listed node always gets a slot. For
// an unlisted node, ok is false if unlisted nodes already have too many connections. The new
// connection may evict an older connection from the same node. The caller must close the evicted
// connection.
func (c *Controller[C]) AdmitNode(conn C, id uint64, listed bool) (evicted C, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if (!listed && c.unlistedCount >= maxUnlisted) || !c.setRoleLocked(conn, roleNode) {
		return evicted, false
	}
	if !listed {
		c.unlistedCount++
	}
	c.slots[conn].nodeID, c.slots[conn].unlisted = id, !listed
	c.connsByNode[id] = append(c.connsByNode[id], conn)
	if len(c.connsByNode[id]) > maxConnsPerNode {
		evicted = c.connsByNode[id][0]
		c.removeLocked(evicted)
	}
	return evicted, true
}

// NodeConnections returns the number of connections from other nodes.
func (c *Controller[C]) NodeConnections() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.countByRole[roleNode]
}

// ClientConnections returns the number of client connections, excluding read-only ones.
func (c *Controller[C]) ClientConnections() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.countByRole[roleClient]
}

// setRoleLocked changes the role of a connection. It returns false if the connection was evicted.
func (c *Controller[C]) setRoleLocked(conn C, r role) bool {
	s := c.slots[conn]
	if s == nil {
		return false
	}
	if s.pendingElem != nil {
		c.pending.Remove(s.pendingElem)
		s.pendingElem = nil
	}
	c.countByRole[s.role]--
	c.countByRole[r]++
	s.role = r
	return true
}

// Remove frees the slot of a connection. It does nothing if the connection was evicted.
func (c *Controller[C]) Remove(conn C) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(conn)
}

func (c *Controller[C]) removeLocked(conn C) {
	s := c.slots[conn]
	if s == nil {
		return
	}
	if s.pendingElem != nil {
		c.pending.Remove(s.pendingElem)
	}
	if s.unlisted {
		c.unlistedCount--
	}
	if s.role == roleNode {
		c.connsByNode[s.nodeID] = slices.DeleteFunc(c.connsByNode[s.nodeID], func(x C) bool { return x == conn })
		if len(c.connsByNode[s.nodeID]) == 0 {
			delete(c.connsByNode, s.nodeID)
		}
	}
	c.countByRole[s.role]--
	delete(c.slots, conn)
}
