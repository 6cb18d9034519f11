package locktypes

import (
	"errors"
	"fmt"
	"strconv"
	"time"
)

// Limits on pools. They are part of the replicated behavior, so changing one requires a new cluster
// version.
const (
	MaxPoolItems    = 100_000   // maximum number of items in a pool
	MaxPoolListSize = 120 << 10 // maximum size of the item names, counting one more byte for each
	MaxPoolMembers  = 1000      // maximum number of members of a pool

	DefaultSettle = 10 * time.Second      // see PoolConfig.Settle
	MinSettle     = 10 * time.Millisecond // lowest settle time
	MaxSettle     = time.Hour             // highest settle time

	// MoveTimeout is the time after which a move is overdue. The shard stays with its owner, but it
	// no longer delays other moves.
	MoveTimeout = 30 * time.Second
)

// PoolConfig defines a pool. Exactly one of Count and Items is set.
type PoolConfig struct {
	// Count is the number of items, which are named from 0 to count-1. It is 0 if the items are
	// listed.
	Count uint32
	Items []string `wire:"100000,512"` // distinct item names
	// Settle is the time for which a new member waits before running shards move to it. 0 selects
	// 10 seconds.
	Settle time.Duration
}

// Size returns the number of items.
func (c *PoolConfig) Size() int { return int(c.Count) + len(c.Items) }

// Item returns the name of the item with index i.
func (c *PoolConfig) Item(i int) string {
	if c.Count > 0 {
		return strconv.Itoa(i)
	}
	return c.Items[i]
}

// ItemLock returns the name of the lock that represents an item of a pool.
func ItemLock(pool, item string) string { return pool + "/" + item }

// Validate checks that c can define the named pool.
func (c *PoolConfig) Validate(pool string) error {
	switch {
	case c.Size() == 0:
		return errors.New("a pool needs at least one item; list the items or set a count")
	case c.Count > 0 && len(c.Items) > 0:
		return errors.New("a pool has either a count or a list of items, not both")
	case c.Size() > MaxPoolItems:
		return fmt.Errorf("%d items exceed the maximum of %d", c.Size(), MaxPoolItems)
	case c.Settle != 0 && (c.Settle < MinSettle || c.Settle > MaxSettle):
		return fmt.Errorf("settle time %v is not between %v and %v", c.Settle, MinSettle, MaxSettle)
	case c.Count > 0:
		return validateItem(pool, c.Item(c.Size()-1))
	}
	size, seen := 0, make(map[string]bool)
	for _, item := range c.Items {
		if err := validateItem(pool, item); err != nil {
			return err
		}
		if seen[item] {
			return fmt.Errorf("duplicate item %q", item)
		}
		seen[item] = true
		size += len(item) + 1
	}
	if size > MaxPoolListSize {
		return fmt.Errorf("the item names have %d bytes, which exceeds the maximum of %d; set a count instead",
			size, MaxPoolListSize)
	}
	return nil
}

func validateItem(pool, item string) error {
	if err := ValidateName(item); err != nil {
		return fmt.Errorf("item: %w", err)
	}
	if n := len(pool) + 1 + len(item); n > MaxNameLen {
		return fmt.Errorf("item %q: its lock name has %d bytes, which exceeds the maximum of %d", item, n, MaxNameLen)
	}
	return nil
}

// PoolStatus summarizes a pool.
type PoolStatus struct {
	Name     string        `wire:"512"` // pool name; empty if the lock is not a pool
	Size     uint32        // number of items; 0 while a deleted pool still has members or shards
	Numbered bool          // true if the pool has a count instead of a list of items
	Settle   time.Duration // settle time
	Free     uint32        // number of free items
	Members  uint32        // number of members
	Waiting  uint32        // number of queued requests for any item, without those of members
	Moving   uint32        // number of shards whose owners must release them, including overdue ones
	Overdue  uint32        // number of shards that have been moving for 30 seconds or more
	Delayed  uint32        // number of shards that await a restart or the end of a lock-delay
}

// ItemState is the state of one item of a pool.
type ItemState uint8

// Item states.
const (
	ItemFree    ItemState = 1 // the item's lock is not in use
	ItemHeld    ItemState = 2 // the item has a holder
	ItemMoving  ItemState = 3 // the holder must release the item
	ItemOverdue ItemState = 4 // the item has been moving for MoveTimeout or longer
	ItemDelayed ItemState = 5 // the item has no holder, but is not available yet
)

// String returns the name of the state.
func (s ItemState) String() string {
	names := [...]string{"unknown", "free", "held", "moving", "overdue", "delayed"}
	if int(s) >= len(names) {
		return names[0]
	}
	return names[s]
}
