package server

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// drawAnother is what is told to who names a session or a lease by nothing, or by what is taken.
const drawAnother = "draw 16 random bytes"

// invalid returns which field of a command breaks a rule, and the rule; nothing if none does. These are the rules of the lock table, which
// says only that there is something wrong, and those for what clients forget to fill in. Fields are called as in client/messages.md, and
// client/README.md lists the rules.
func invalid(cmd locktable.Command) string {
	switch c := cmd.(type) {
	case *locktable.Open:
		return invalidOpen(c)
	case *locktable.Acquire:
		return invalidAcquire(c)
	case *locktable.Cancel:
		if c.Target == 0 || c.Target == c.Seq {
			return fmt.Sprintf("target: %d is not the seq of another request", c.Target)
		}
	case *locktable.RenewLease:
		return invalidLease("ttl", c.TTL)
	case *locktable.TakeLease:
		switch {
		case c.Token == 0:
			return "token: it is 0"
		case c.NewID == c.ID || c.NewID == session.ID{}:
			return "new_lease: it is no new id; " + drawAnother
		}
		return invalidLease("ttl", c.TTL)
	case *locktable.Break:
		return invalidBreak(c)
	case *locktable.SetSlots:
		if c.Limit > locktable.SlotsMax {
			return fmt.Sprintf("limit: %d is above %d", c.Limit, locktable.SlotsMax)
		}
		return invalidNames([]string{c.Name})
	case *locktable.Ready:
		if c.Target == 0 {
			return "target: it is 0, which is no seq"
		}
	}
	return ""
}

func invalidBreak(c *locktable.Break) string {
	switch {
	case c.Token == 0:
		return "token: it is 0; name the hold that you see"
	case c.Grace > locktable.GraceMax:
		return fmt.Sprintf("grace: %v is above %v", c.Grace, locktable.GraceMax)
	}
	return invalidNames([]string{c.Name})
}

func invalidOpen(c *locktable.Open) string {
	switch {
	case c.ID == session.ID{}:
		return "session: it is all zero, as that of any client that forgets to draw one; " + drawAnother
	case c.TTL < session.TTLMin || c.TTL > session.TTLMax:
		return fmt.Sprintf("ttl: %v is not within %v and %v", c.TTL, session.TTLMin, session.TTLMax)
	case c.Grace != 0 && (c.Grace < session.TTLMin || c.Grace > c.TTL):
		return fmt.Sprintf("grace: %v is neither 0 nor within %v and the ttl, %v", c.Grace, session.TTLMin, c.TTL)
	}
	return ""
}

func invalidAcquire(c *locktable.Acquire) string {
	if text := invalidNames(c.Names); text != "" {
		return text
	}
	slots, lease := c.Mode == locktable.Slot, c.LeaseTTL != 0
	switch {
	case c.Seq == 0:
		return "request.seq: it is 0; the first one is 1"
	case c.Mode < locktable.Exclusive || c.Mode > locktable.Slot:
		return fmt.Sprintf("mode: %d is neither 1, exclusive, nor 2, shared, nor 3, slot", c.Mode)
	case slots && (c.Limit == 0 || c.Limit > locktable.SlotsMax):
		return fmt.Sprintf("limit: %d is not within 1 and %d", c.Limit, locktable.SlotsMax)
	case !slots && c.Limit != 0:
		return fmt.Sprintf("limit: %d, but only slots have one", c.Limit)
	case c.Wait > locktable.WaitMax && c.Wait != locktable.Forever:
		return fmt.Sprintf("wait: %v is above %v, and not 2^63-1, which is forever", c.Wait, locktable.WaitMax)
	case c.Delay > locktable.DelayMax:
		return fmt.Sprintf("delay: %v is above %v", c.Delay, locktable.DelayMax)
	case c.Priority > locktable.PriorityMax:
		return fmt.Sprintf("priority: %d is above %d", c.Priority, locktable.PriorityMax)
	case c.Count > min(c.Limit, locktable.CountMax):
		return fmt.Sprintf("count: %d is above the limit, %d, or above %d", c.Count, c.Limit, locktable.CountMax)
	case c.MinHold > locktable.MinHoldMax:
		return fmt.Sprintf("min_hold: %v exceeds the maximum of %v", c.MinHold, locktable.MinHoldMax)
	case c.MinHold > 0 && lease:
		return "min_hold: a lease cannot have a minimum hold time"
	case c.Reentrant && (len(c.Names) > 1 || lease || slots):
		return "reentrant: only a single lock can be entered again, and neither a lease nor a slot"
	case lease && c.LeaseID == session.ID{}:
		return "lease: it is all zero; " + drawAnother
	case !lease && c.LeaseID != session.ID{}:
		return "lease_ttl: it is 0, but there is a lease; without a ttl the hold would end with the session"
	case lease:
		return invalidLease("lease_ttl", c.LeaseTTL)
	}
	return ""
}

func invalidNames(names []string) string {
	if len(names) == 0 {
		return "names: there is none"
	}
	for i, name := range names {
		switch {
		case name == "":
			return fmt.Sprintf("names[%d]: it is empty", i)
		case strings.ContainsFunc(name, unicode.IsControl):
			return fmt.Sprintf("names[%d]: %q has a control character", i, name)
		case slices.Contains(names[:i], name):
			return fmt.Sprintf("names[%d]: %q is there twice", i, name)
		}
	}
	return ""
}

func invalidLease(field string, ttl time.Duration) string {
	if ttl < locktable.LeaseMin || ttl > locktable.LeaseMax {
		return fmt.Sprintf("%s: %v is not within %v and %v", field, ttl, locktable.LeaseMin, locktable.LeaseMax)
	}
	return ""
}
