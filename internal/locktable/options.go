package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Options contains the optional parts of a command. They require cluster version 7, and are encoded
// as a tagged list, so that a new option needs no new kind of command. A new tag needs a new
// cluster version, because an unknown tag makes the command malformed.
type Options = locktypes.Options

// kindWithOptions marks a command that has Options. It takes the place of the kind, and is followed
// by the option list, the actual kind and the body of the command.
const kindWithOptions kind = 28

var noOptions Options

// options returns the options of the command, or their zero values. The result must not be
// modified.
func (h *Header) options() *Options {
	if h.Options == nil {
		return &noOptions
	}
	return h.Options
}

// SetOptions sets the options of cmd.
func SetOptions(cmd Command, o *Options) { cmd.header().Options = o }

// appendOptions appends an option list, which ends with the tag 0.
func appendOptions(b []byte, o *Options) []byte {
	for option := range o.All {
		b = binary.AppendUvarint(b, uint64(option.Tag))
		b = session.AppendBytes(binary.AppendUvarint(b, option.Number), option.Data)
	}
	return append(b, 0)
}

// readOptions decodes an option list into o, whose byte slices then alias the input.
func readOptions(c *session.Cursor, o *Options) error {
	*o = Options{}
	for {
		tag := locktypes.OptionTag(c.Uint(math.MaxUint16))
		if tag == 0 {
			return nil
		}
		option := locktypes.Option{Tag: tag, Number: c.Uint64(), Data: c.Bytes(locktypes.MaxOptionData)}
		if err := o.Set(option); err != nil {
			return err
		}
	}
}

// skipOptions advances c past an option list.
func skipOptions(c *session.Cursor) {
	for c.Uint64() != 0 {
		c.Uint64()
		c.Bytes(locktypes.MaxOptionData)
	}
}

// validateOptions checks that the options of cmd apply to its kind and fit together.
func validateOptions(cmd Command) error {
	o := cmd.header().Options
	if o == nil {
		return nil
	}
	for option := range o.All {
		if !appliesTo(option.Tag, cmd) {
			return fmt.Errorf("options: option %d does not apply to this request", option.Tag)
		}
	}
	if o.Result.Outcome == locktypes.NoOutcome && o.Result != (Result{}) {
		return errors.New("options: an exit code or a message requires an outcome")
	}
	if a, ok := cmd.(*Acquire); ok && o.IsForPool() {
		return a.validatePoolOptions()
	} else if ok {
		return a.validateJobOptions()
	}
	return nil
}

func (c *Acquire) validateJobOptions() error {
	switch o := c.Options; {
	case o.Every == "" && (o.Attempts != 0 || o.Completed != 0 || o.Period != Period{}):
		return errors.New(`options: "attempts" and "completed" require "every"`)
	case o.Every != "" && (len(c.Names) > 1 || c.Mode != Exclusive):
		return errors.New(`options: "every" requires one exclusive lock`)
	case o.Every != "" && (c.MinHold != 0 || c.Reentrant || o.RetryFailed || o.ExpectEvery != 0):
		return errors.New(`options: "every" excludes min_hold, reentrant, "retry failed" and "expect every"`)
	case o.Every != "" && !o.Period.IsValid():
		return errors.New(`options: the schedule has no period at the time "started at"`)
	case o.Completed != 0 && (o.StartedAt == 0 || o.NotStarted || c.Wait != 0 || c.LeaseTTL != 0):
		return errors.New(`options: "completed" requires "started at", and excludes "not started", wait and lease`)
	case o.RetryFailed && (c.MinHold == 0 || len(c.Names) > 1 || c.Mode != Exclusive):
		return errors.New(`options: "retry failed" requires a minimum hold time and one exclusive lock`)
	case o.NotStarted && o.Result.Outcome != locktypes.Failed:
		return errors.New(`options: "not started" requires the outcome "failed"`)
	case o.NotStarted && (c.Wait != 0 || c.MinHold != 0 || c.LeaseTTL != 0 || c.Reentrant):
		return errors.New(`options: "not started" excludes wait, min_hold, lease and reentrant`)
	}
	return nil
}

// optionsVersion returns the cluster version that the options of cmd require.
func optionsVersion(cmd Command) uint64 {
	o := cmd.header().Options
	if o.IsForPool() {
		return VersionPools
	}
	if o.StartedAt != 0 || o.Every != "" || o.Attempts != 0 || o.Completed != 0 || o.Period != (Period{}) {
		return VersionPeriods
	}
	isNewer := o.RetryFailed || o.NotStarted || o.ExpectEvery != 0
	switch cmd.(type) {
	case *Acquire:
		isNewer = isNewer || o.UnixMilli != 0
	case *UpdateKeys:
		isNewer = isNewer || o.UnixMilli != 0 || o.Jobs != 0
	}
	if isNewer {
		return VersionJobs
	}
	return VersionOptions
}

func appliesTo(tag locktypes.OptionTag, cmd Command) bool {
	describesHold := tag <= locktypes.TagUnused || tag == locktypes.TagTime
	marksJob := tag == locktypes.TagJobs || tag == locktypes.TagTime
	switch c := cmd.(type) {
	case *Acquire:
		isResult := tag <= locktypes.TagMessage
		isPeriod := tag == locktypes.TagPeriodStart || tag == locktypes.TagPeriodEnd
		return marksJob || isPeriod || tag.IsForJobs() || tag.IsForPools() || (isResult && c.Options.NotStarted)
	case *UpdateKeys:
		return marksJob
	case *Release:
		return describesHold
	case *ReleaseLease:
		return describesHold && tag != locktypes.TagUnused && (tag != locktypes.TagLost || c.After == 0)
	case *Close:
		return tag == locktypes.TagLost
	case *Expire:
		return tag == locktypes.TagLiveness && len(c.Options.Liveness) == len(c.Lives)
	}
	return false
}
