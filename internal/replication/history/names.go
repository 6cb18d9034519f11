package history

// names finds what belongs to a lock by its name, and knows which of them was longest unused.
type names[T any] struct {
	byName map[string]*entry[T]
	ends   entry[T]    // older: the one that was used last; newer: the one that was longest unused
	spare  []*entry[T] // to be used again
}

type entry[T any] struct {
	name         string
	newer, older *entry[T]
	value        T
}

// spareMost is how many entries are kept to be used again.
const spareMost = 64

func (n *names[T]) init() {
	n.byName = make(map[string]*entry[T])
	n.ends.newer, n.ends.older = &n.ends, &n.ends
}

// use returns the entry of a lock, which is now the one that was used last. It returns nil if there is none.
func (n *names[T]) use(name string) *entry[T] {
	e := n.byName[name]
	if e != nil && n.ends.older != e {
		n.unlink(e)
		n.link(e)
	}
	return e
}

// add makes an entry for a lock that has none.
func (n *names[T]) add(name string) *entry[T] {
	var e *entry[T]
	if last := len(n.spare) - 1; last >= 0 {
		e, n.spare = n.spare[last], n.spare[:last]
	} else {
		e = new(entry[T])
	}
	e.name = name
	n.byName[name] = e
	n.link(e)
	return e
}

// remove forgets an entry.
func (n *names[T]) remove(e *entry[T]) {
	n.unlink(e)
	delete(n.byName, e.name)
	*e = entry[T]{}
	if len(n.spare) < spareMost {
		n.spare = append(n.spare, e)
	}
}

// longestUnused returns the entry that was, nil if there is none.
func (n *names[T]) longestUnused() *entry[T] {
	if e := n.ends.newer; e != &n.ends {
		return e
	}
	return nil
}

func (n *names[T]) link(e *entry[T]) {
	e.newer, e.older = &n.ends, n.ends.older
	e.older.newer, n.ends.older = e, e
}

func (n *names[T]) unlink(e *entry[T]) { e.newer.older, e.older.newer = e.older, e.newer }
