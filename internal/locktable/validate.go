package locktable

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Validate checks the fields of cmd against the rules of the newest cluster version. It returns an
// error for the first invalid field, in the form "field: reason". Fields are named as in the client
// protocol.
//
// [Table.Apply] runs the same checks, except those that are newer than the table's cluster version,
// and replies [Invalid] if one fails. It can also reply Invalid for reasons that depend on the
// state, such as a reused sequence number. Validate does not check the cluster version (see
// [RequiredVersion]), the command's [Account], or the limits of the encoding (see [Decode]).
func Validate(cmd Command) error { return validate(cmd, MaxVersion) }

func validate(cmd Command, version uint64) error {
	if err := cmd.validate(version); err != nil {
		return err
	}
	return validateOptions(cmd)
}

// randomIDHint is the remedy for a session or lease ID that is zero or already in use.
const randomIDHint = "generate 16 random bytes"

// These commands accept any value in their fields.

func (*Close) validate(uint64) error      { return nil }
func (*Expire) validate(uint64) error     { return nil }
func (*Tick) validate(uint64) error       { return nil }
func (*Upgrade) validate(uint64) error    { return nil }
func (*Release) validate(uint64) error    { return nil }
func (*EndBroken) validate(uint64) error  { return nil }
func (*Nominate) validate(uint64) error   { return nil }
func (*EndEmbargo) validate(uint64) error { return nil }

func (c *Open) validate(version uint64) error {
	switch {
	case rejectsZeroSessionID(version) && c.ID == session.ID{}:
		return errors.New("session: must not be all zeros; " + randomIDHint)
	case c.TTL < session.MinTTL || c.TTL > session.MaxTTL:
		return fmt.Errorf("ttl: %v is not between %v and %v", c.TTL, session.MinTTL, session.MaxTTL)
	case c.Grace != 0 && (c.Grace < session.MinTTL || c.Grace > c.TTL):
		return fmt.Errorf("grace: %v must be 0 or between %v and the TTL (%v)", c.Grace, session.MinTTL, c.TTL)
	}
	return validateLen("metadata", len(c.Metadata), session.MaxMetadata)
}

func (c *Incarnate) validate(uint64) error {
	if c.Incarnation == [16]byte{} {
		return errors.New("incarnation: must not be all zeros")
	}
	return nil
}

func (c *Acquire) validate(version uint64) error {
	if err := validateNames(c.Names); err != nil {
		return err
	}
	isSlotMode, isLease := c.Mode == Slot, c.LeaseTTL != 0
	switch {
	case c.Seq == 0:
		return errors.New("request.seq: must not be 0; sequence numbers start at 1")
	case c.Mode < Exclusive || c.Mode > Slot:
		return fmt.Errorf("mode: %d is not 1 (exclusive), 2 (shared) or 3 (slot)", c.Mode)
	case isSlotMode && (c.Limit == 0 || c.Limit > MaxSlots):
		return fmt.Errorf("limit: %d is not between 1 and %d", c.Limit, MaxSlots)
	case !isSlotMode && c.Limit != 0:
		return fmt.Errorf("limit: %d is not allowed; only slot mode has a limit", c.Limit)
	case c.Wait > MaxWait && c.Wait != Forever:
		return fmt.Errorf("wait: %v exceeds the maximum of %v; use 2^63-1 to wait indefinitely", c.Wait, MaxWait)
	case c.Delay > MaxLockDelay:
		return fmt.Errorf("delay: %v exceeds the maximum of %v", c.Delay, MaxLockDelay)
	case c.Priority > MaxPriority:
		return fmt.Errorf("priority: %d exceeds the maximum of %d", c.Priority, MaxPriority)
	case c.Count > min(c.Limit, MaxRequestSlots):
		return fmt.Errorf("slot_count: %d exceeds the limit (%d) or the maximum of %d",
			c.Count, c.Limit, MaxRequestSlots)
	case c.MinHold > MinHoldLimit:
		return fmt.Errorf("min_hold: %v exceeds the maximum of %v", c.MinHold, MinHoldLimit)
	case c.MinHold > 0 && isLease:
		return errors.New("min_hold: a lease cannot have a minimum hold time")
	case c.Reentrant && (len(c.Names) > 1 || isLease || isSlotMode):
		return errors.New("reentrant: not supported for multiple locks, leases or slots")
	case isLease && c.LeaseID == session.ID{}:
		return errors.New("lease: must not be all zeros; " + randomIDHint)
	case rejectsLeaseIDWithoutTTL(version) && !isLease && c.LeaseID != session.ID{}:
		return errors.New("lease_ttl: required if lease is set; without a TTL the hold would end with the session")
	case isLease:
		if err := validateLeaseTTL("lease_ttl", c.LeaseTTL); err != nil {
			return err
		}
	}
	if err := validateLen("value", len(c.Value), MaxValueLen); err != nil {
		return err
	}
	return validateLen("metadata", len(c.Metadata), session.MaxMetadata)
}

func (c *Cancel) validate(uint64) error {
	if c.Target == 0 || c.Target == c.Seq {
		return fmt.Errorf("target: %d is not the sequence number of another request", c.Target)
	}
	return nil
}

func (c *SetValue) validate(uint64) error { return validateLen("value", len(c.Value), MaxValueLen) }

func (c *RenewLease) validate(uint64) error { return validateLeaseTTL("ttl", c.TTL) }

func (c *ReleaseLease) validate(uint64) error {
	if c.After < 0 || c.After > MaxLeaseTTL {
		return fmt.Errorf("after: %v is not between 0s and %v", c.After, MaxLeaseTTL)
	}
	return nil
}

func (c *TakeLease) validate(uint64) error {
	switch {
	case c.Token == 0:
		return errors.New("token: must not be 0")
	case c.NewID == c.ID || c.NewID == session.ID{}:
		return errors.New("new_lease: must not be all zeros or the current lease ID; " + randomIDHint)
	}
	if err := validateLeaseTTL("ttl", c.TTL); err != nil {
		return err
	}
	return validateLen("metadata", len(c.Metadata), session.MaxMetadata)
}

func (c *Break) validate(uint64) error {
	switch {
	case c.Token == 0:
		return errors.New("token: must not be 0; pass the token of the hold to break")
	case c.Grace > MaxBreakGrace:
		return fmt.Errorf("grace: %v exceeds the maximum of %v", c.Grace, MaxBreakGrace)
	}
	if err := locktypes.ValidateName(c.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	if err := validateText("operator", c.By, MaxOperatorLen); err != nil {
		return err
	}
	return validateText("reason", c.Reason, MaxReasonLen)
}

func (c *Ready) validate(uint64) error {
	if c.Target == 0 {
		return errors.New("target: must not be 0; sequence numbers start at 1")
	}
	return nil
}

func (c *SetSlots) validate(uint64) error {
	if c.Limit > MaxSlots {
		return fmt.Errorf("limit: %d exceeds the maximum of %d", c.Limit, MaxSlots)
	}
	if err := locktypes.ValidateName(c.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	return nil
}

// validateNames checks that names is a non-empty list of distinct, valid lock names.
func validateNames(names []string) error {
	if len(names) == 0 {
		return errors.New("names: at least one lock name is required")
	}
	for i, name := range names {
		if err := locktypes.ValidateName(name); err != nil {
			return fmt.Errorf("names[%d]: %w", i, err)
		}
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("names[%d]: duplicate name %q", i, name)
		}
	}
	return nil
}

func validateLen(field string, n, maxLen int) error {
	if n > maxLen {
		return fmt.Errorf("%s: %d bytes exceeds the maximum of %d", field, n, maxLen)
	}
	return nil
}

func validateText(field, text string, maxLen int) error {
	if !utf8.ValidString(text) {
		return fmt.Errorf("%s: not valid UTF-8", field)
	}
	return validateLen(field, len(text), maxLen)
}
