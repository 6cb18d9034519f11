package locktable

import (
	"slices"
	"sort"
	"strings"
)

// Size limits of a catalog.
const (
	catalogPageSize   = 512 // maximum number of locks on a page
	catalogBufferSize = 512 // number of buffered locks that triggers a flush
)

// catalog is an index of the locks, sorted by name. It is divided into pages, so that an insertion
// or removal moves at most one page of elements and a listing can start at any name. It uses 8 to
// 16 bytes per lock.
//
// New locks are collected in an unsorted buffer before they are inserted into a page, which makes
// short-lived locks nearly free. The catalog is not part of the replicated state and must not
// affect the result of a command.
type catalog struct {
	pages  [][]*lock // no page is empty
	buffer []*lock   // unsorted; may include removed locks
}

// add adds a lock whose name is not yet in the catalog.
func (c *catalog) add(l *lock) {
	c.buffer = append(c.buffer, l)
	if len(c.buffer) < catalogBufferSize {
		return
	}
	for i, l := range c.buffer {
		c.buffer[i] = nil
		if !l.removed {
			l.paged = true
			c.insert(l)
		}
	}
	c.buffer = c.buffer[:0]
}

// remove removes a lock that was removed from the table. A buffered lock is dropped by the next
// flush.
func (c *catalog) remove(l *lock) {
	if l.paged {
		l.paged = false
		c.removeFromPage(l)
	}
}

// find returns the page and offset at which name is stored or would be inserted.
func (c *catalog) find(name string) (page, offset int, found bool) {
	page = max(0, sort.Search(len(c.pages), func(i int) bool { return c.pages[i][0].name > name })-1)
	if len(c.pages) == 0 {
		return 0, 0, false
	}
	offset, found = slices.BinarySearchFunc(c.pages[page], name,
		func(l *lock, name string) int { return strings.Compare(l.name, name) })
	return page, offset, found
}

// insert adds a lock to its page, splitting the page if it is full.
func (c *catalog) insert(l *lock) {
	page, offset, _ := c.find(l.name)
	switch {
	case len(c.pages) == 0:
		c.pages = [][]*lock{{l}}
		return
	// Start a new page instead of splitting, so that ascending names produce full pages.
	case len(c.pages[page]) == catalogPageSize && page == len(c.pages)-1 && offset == catalogPageSize:
		c.pages = append(c.pages, append(make([]*lock, 0, catalogPageSize), l))
		return
	case len(c.pages[page]) == catalogPageSize:
		const half = catalogPageSize / 2
		fullPage := c.pages[page]
		c.pages = slices.Insert(c.pages, page+1, append(make([]*lock, 0, catalogPageSize), fullPage[half:]...))
		clear(fullPage[half:])
		c.pages[page] = fullPage[:half]
		if offset > half {
			page, offset = page+1, offset-half
		}
	}
	c.pages[page] = slices.Insert(c.pages[page], offset, l)
}

// removeFromPage removes a lock from its page, and merges the page with the next one if both are
// sparse.
func (c *catalog) removeFromPage(l *lock) {
	page, offset, found := c.find(l.name)
	if !found {
		return
	}
	remaining := slices.Delete(c.pages[page], offset, offset+1)
	c.pages[page] = remaining
	if len(remaining) > catalogPageSize/4 {
		return
	}
	next := page + 1
	switch {
	case len(remaining) == 0:
		c.pages = slices.Delete(c.pages, page, next)
	case next < len(c.pages) && len(remaining)+len(c.pages[next]) <= catalogPageSize/2:
		c.pages[page] = append(remaining, c.pages[next]...)
		c.pages = slices.Delete(c.pages, next, next+1)
	}
}

// reset replaces the contents of the catalog with locks, which must be sorted by name.
func (c *catalog) reset(locks []*lock) {
	*c = catalog{}
	for page := range slices.Chunk(locks, catalogPageSize) {
		c.pages = append(c.pages, slices.Clone(page))
	}
	for _, l := range locks {
		l.paged = true
	}
}

func byName(a, b *lock) int { return strings.Compare(a.name, b.name) }

// allFrom iterates in order over the locks whose names are at least name.
func (c *catalog) allFrom(name string) func(yield func(*lock) bool) {
	return func(yield func(*lock) bool) {
		buffered := slices.DeleteFunc(slices.Clone(c.buffer), func(l *lock) bool { return l.removed || l.name < name })
		slices.SortFunc(buffered, byName)
		page, offset, _ := c.find(name)
		for ; page < len(c.pages); page, offset = page+1, 0 {
			for _, l := range c.pages[page][offset:] {
				for len(buffered) > 0 && buffered[0].name < l.name {
					if !yield(buffered[0]) {
						return
					}
					buffered = buffered[1:]
				}
				if !yield(l) {
					return
				}
			}
		}
		for _, l := range buffered {
			if !yield(l) {
				return
			}
		}
	}
}
