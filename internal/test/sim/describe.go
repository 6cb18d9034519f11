package sim

import (
	"fmt"

	"github.com/lockd/lockd/internal/locktable"
)

// describe formats a command for the trace.
func describe(cmd locktable.Command) string {
	switch c := cmd.(type) {
	case *locktable.Acquire:
		return fmt.Sprintf("acquire %v mode %d of %x@%d seq %d acked %d seen %v",
			c.Names, c.Mode, c.Session.ID[8:], c.Session.Index,
			c.Seq, c.Acked, c.Seen)
	case *locktable.Release:
		return fmt.Sprintf("release %d of %x@%d seq %d acked %d seen %v",
			c.Token, c.Session.ID[8:], c.Session.Index, c.Seq, c.Acked, c.Seen)
	case *locktable.Cancel:
		return fmt.Sprintf("cancel %d of %x@%d seq %d acked %d seen %v",
			c.Target, c.Session.ID[8:], c.Session.Index, c.Seq, c.Acked, c.Seen)
	case *locktable.Open:
		return fmt.Sprintf("open %x", c.ID[8:])
	case *locktable.Close:
		return fmt.Sprintf("close %x@%d", c.Session.ID[8:], c.Session.Index)
	case *locktable.Expire:
		return fmt.Sprintf("expire %d sessions in term %d", len(c.Lives), c.Term)
	case *locktable.RenewLease:
		return fmt.Sprintf("renew lease %d for %v", c.Token, c.TTL)
	case *locktable.TakeLease:
		return fmt.Sprintf("take over lease %d", c.Token)
	case *locktable.ReleaseLease:
		return fmt.Sprintf("release lease %d after %v", c.Token, c.After)
	case *locktable.UpdateKeys:
		return fmt.Sprintf("update keys %+v of %x@%d seq %d", c.Keys, c.Session.ID[8:], c.Session.Index, c.Seq)
	case *locktable.Break:
		return fmt.Sprintf("break %s token %d, grace %v, now: %t", c.Name, c.Token, c.Grace, c.Now)
	case *locktable.EndBroken:
		return fmt.Sprintf("end broken hold on %s token %d", c.Name, c.Token)
	default:
		return fmt.Sprintf("%T", cmd)
	}
}

// requestOf returns the session request header that makes cmd idempotent, or nil if cmd has none.
func requestOf(cmd locktable.Command) *locktable.Request {
	switch c := cmd.(type) {
	case *locktable.Acquire:
		return &c.Request
	case *locktable.Release:
		return &c.Request
	case *locktable.Cancel:
		return &c.Request
	case *locktable.SetValue:
		return &c.Request
	case *locktable.UpdateKeys:
		return &c.Request
	case *locktable.Nominate:
		return &c.Request
	default:
		return nil
	}
}
