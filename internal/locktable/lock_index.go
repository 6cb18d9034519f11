package locktable

import "slices"

// lockIndex holds the locks that exist. It finds a lock by its name, and lists the locks in order.
type lockIndex struct {
	byName  map[string]*lock
	catalog catalog // the same locks, ordered by name
}

// add adds a lock whose name is not yet in the index.
func (x *lockIndex) add(l *lock) {
	x.byName[l.name] = l
	x.catalog.add(l)
}

// remove removes a lock and marks it as removed.
func (x *lockIndex) remove(l *lock) {
	l.removed = true
	delete(x.byName, l.name)
	x.catalog.remove(l)
}

// intern converts name to a string. If the lock exists, it returns the lock's string to avoid an
// allocation.
func (x *lockIndex) intern(name []byte) string {
	if l := x.byName[string(name)]; l != nil {
		return l.name
	}
	return string(name)
}

// reserve preallocates memory for n locks, if the index is empty.
func (x *lockIndex) reserve(n int) {
	if len(x.byName) == 0 {
		x.byName = make(map[string]*lock, n)
	}
}

// load adds a lock from a checkpoint. The caller must call buildCatalog after the last one.
func (x *lockIndex) load(l *lock) { x.byName[l.name] = l }

// buildCatalog orders the loaded locks by name, and returns them in that order.
func (x *lockIndex) buildCatalog() []*lock {
	locks := make([]*lock, 0, len(x.byName))
	for _, l := range x.byName {
		locks = append(locks, l)
	}
	slices.SortFunc(locks, byName)
	x.catalog.reset(locks)
	return locks
}
