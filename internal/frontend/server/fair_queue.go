package server

import "sync"

// How much of what clients ask is on its way to the log at one time. What is behind it can be passed by others.
const (
	underWayMost = 2 << 20  // bytes of commands
	turnBytes    = 64 << 10 // of one connection, before it is the next one's turn
	perCommand   = 256      // bytes that a command counts beside its own
)

// fairQueue lets the identities of clients take turns when their commands go to the log, and so the connections of each of them. However much one
// asks for, the others wait for what is under way, and not for all that it has asked for before them.
type fairQueue struct {
	pass func(cmd *command) // takes a command on its way; it does not block

	mu       sync.Mutex        // guards the fields below, and the lane of every client
	underWay int               // bytes
	waiting  []*group          // the next one first
	groups   map[string]*group // the same by identity; "" without rules
	passing  bool              // somebody lets commands pass
	stopped  bool
}

// group has the connections of one identity whose commands wait.
type group struct {
	identity string
	lanes    []*lane // the next one first
	used     int     // bytes that have passed in this turn
}

// lane holds the commands of one connection that wait for their turn.
type lane struct {
	queue []*command
	used  int // bytes that have passed in this turn
}

func weight(cmd *command) int { return len(cmd.entry.Data) + perCommand }

// enter takes a command of a client, and lets it pass when it is its turn.
func (q *fairQueue) enter(c *client, cmd *command) {
	q.mu.Lock()
	cmd.entered = true
	if len(q.waiting) == 0 && q.underWay < underWayMost || q.stopped {
		q.underWay += weight(cmd)
		q.mu.Unlock()
		q.pass(cmd)
		return
	}
	if len(c.lane.queue) == 0 {
		g := q.groups[cmd.identity]
		if g == nil {
			if q.groups == nil {
				q.groups = make(map[string]*group)
			}
			g = &group{identity: cmd.identity}
			q.groups[g.identity] = g
			q.waiting = append(q.waiting, g)
		}
		g.lanes = append(g.lanes, &c.lane)
	}
	c.lane.queue = append(c.lane.queue, cmd)
	q.mu.Unlock()
}

// leave tells that a command is answered, and lets others pass.
func (q *fairQueue) leave(cmd *command) {
	if !cmd.entered {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.underWay -= weight(cmd)
	q.release()
}

// stop lets everything pass: whoever takes it answers that the node is shutting down.
func (q *fairQueue) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
	q.release()
}

// release lets pass what there is room for. The caller holds mu, which is let go meanwhile.
func (q *fairQueue) release() {
	if q.passing { // what passes may be answered at once, and so come here again
		return
	}
	q.passing = true
	for len(q.waiting) > 0 && (q.underWay < underWayMost || q.stopped) {
		next := q.next()
		q.underWay += weight(next)
		q.mu.Unlock()
		q.pass(next)
		q.mu.Lock()
	}
	q.passing = false
}

// next takes a command out of the lane whose turn it is; the caller holds mu.
func (q *fairQueue) next() *command {
	g := q.waiting[0]
	l := g.lanes[0]
	cmd := l.queue[0]
	l.queue[0] = nil
	l.queue = l.queue[1:]
	l.used += weight(cmd)
	g.used += weight(cmd)
	switch {
	case len(l.queue) == 0:
		l.queue, l.used = nil, 0
		g.lanes = pass(g.lanes, false)
	case l.used >= turnBytes:
		l.used = 0
		g.lanes = pass(g.lanes, true)
	}
	switch {
	case len(g.lanes) == 0:
		delete(q.groups, g.identity)
		q.waiting = pass(q.waiting, false)
	case g.used >= turnBytes:
		g.used = 0
		q.waiting = pass(q.waiting, true)
	}
	return cmd
}

// pass takes the first one out of a line, and lets it stand at the end again if it is to have another turn.
func pass[T any](line []*T, again bool) []*T {
	first := line[0]
	line[0] = nil
	if line = line[1:]; again {
		line = append(line, first)
	}
	return line
}
