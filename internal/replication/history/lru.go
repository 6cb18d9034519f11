package history

// lru maps lock names to values, and tracks which was least recently used.
type lru[T any] struct {
	byName map[string]*entry[T]
	// root is the list's sentinel. root.older is the most recently used entry, and root.newer is
	// the least recently used.
	root entry[T]
	free []*entry[T] // removed entries, kept for reuse
}

type entry[T any] struct {
	name         string
	newer, older *entry[T]
	value        T
}

// maxFree is the maximum number of entries kept for reuse.
const maxFree = 64

func (l *lru[T]) init() {
	l.byName = make(map[string]*entry[T])
	l.root.newer, l.root.older = &l.root, &l.root
}

// get returns the entry for a lock and marks it as most recently used. It returns nil if there is
// no entry.
func (l *lru[T]) get(name string) *entry[T] {
	e := l.byName[name]
	if e != nil && l.root.older != e {
		l.unlink(e)
		l.link(e)
	}
	return e
}

// add creates an entry for a lock. The lock must not have one yet.
func (l *lru[T]) add(name string) *entry[T] {
	var e *entry[T]
	if last := len(l.free) - 1; last >= 0 {
		e, l.free = l.free[last], l.free[:last]
	} else {
		e = new(entry[T])
	}
	e.name = name
	l.byName[name] = e
	l.link(e)
	return e
}

// remove deletes an entry.
func (l *lru[T]) remove(e *entry[T]) {
	l.unlink(e)
	delete(l.byName, e.name)
	*e = entry[T]{}
	if len(l.free) < maxFree {
		l.free = append(l.free, e)
	}
}

// oldest returns the least recently used entry, or nil if the list is empty.
func (l *lru[T]) oldest() *entry[T] {
	if e := l.root.newer; e != &l.root {
		return e
	}
	return nil
}

func (l *lru[T]) link(e *entry[T]) {
	e.newer, e.older = &l.root, l.root.older
	e.older.newer, l.root.older = e, e
}

func (l *lru[T]) unlink(e *entry[T]) { e.newer.older, e.older.newer = e.older, e.newer }
