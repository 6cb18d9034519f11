package request

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/schedule"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// JobPrefixes lists the name prefixes of the locks that are monitored as jobs.
type JobPrefixes []string

// Match reports whether the name of a lock starts with one of the prefixes.
func (p JobPrefixes) Match(name string) bool {
	return slices.ContainsFunc(p, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// selectJobs returns the value of locktable.Options.Jobs for cmd.
func (p JobPrefixes) selectJobs(cmd locktable.Command) (jobs uint64) {
	switch cmd := cmd.(type) {
	case *locktable.Acquire:
		for i, name := range cmd.Names {
			if p.Match(name) {
				jobs |= 1 << i
			}
		}
	case *locktable.UpdateKeys:
		for i := range cmd.Keys {
			u := &cmd.Keys[i]
			if u.Action == locktable.KeyPut && p.Match(u.Name) {
				jobs |= 1 << i
			}
		}
	}
	return jobs
}

// SetOptions copies the option list of a request to its command, and adds the options of this node.
// It returns a rejection if an option is invalid, or if it is unsupported and not droppable. The
// argument version is the applied cluster version.
func SetOptions(
	cmd locktable.Command, list []wire.Option, arrivedAt time.Time, version uint64, jobs JobPrefixes,
) *Result {
	a, _ := cmd.(*locktable.Acquire)
	mayBeRun := a != nil && (len(list) > 0 || a.MinHold != 0)
	if len(list) == 0 && len(jobs) == 0 && !mayBeRun {
		return nil
	}
	o, res := ParseOptions(list)
	if res != nil {
		return res
	}
	o.Jobs = jobs.selectJobs(cmd)
	if o.Result.Outcome != locktypes.NoOutcome || o.Jobs != 0 || mayBeRun {
		o.UnixMilli = UnixMilli(arrivedAt)
	}
	if res := setPeriod(&o, version); res != nil {
		return res
	}
	if len(list) > 0 || o.UnixMilli != 0 {
		locktable.SetOptions(cmd, new(o))
	}
	return nil
}

// setPeriod selects the period of a request with a schedule. It does not compare the period with the
// node's clock, because only the lock table can tell a late request from the retry of a granted one.
func setPeriod(o *locktable.Options, version uint64) *Result {
	if o.Every == "" {
		if version < locktable.VersionPeriods {
			o.StartedAt = 0
		}
		return nil
	}
	parsed, err := schedule.Parse(o.Every)
	if err != nil {
		return Reject(wire.Invalid, 0, err.Error())
	}
	o.Period, _ = parsed.RunPeriod(time.UnixMilli(int64(cmp.Or(o.StartedAt, o.UnixMilli)))) // the table validates it
	return nil
}

// ParseOptions decodes a client's option list. It skips the unknown options that are droppable.
func ParseOptions(list []wire.Option) (o locktable.Options, _ *Result) {
	for i, option := range list {
		var err error
		switch {
		case slices.ContainsFunc(list[:i], func(earlier wire.Option) bool { return earlier.Tag == option.Tag }):
			err = fmt.Errorf("duplicate option %d", option.Tag)
		case option.Tag >= locktypes.FirstNodeTag:
			err = fmt.Errorf("option %d is reserved for nodes", option.Tag)
		default:
			err = o.Set(option)
		}
		switch isUnknown := errors.Is(err, locktypes.ErrUnknownOption); {
		case isUnknown && !option.Droppable:
			return o, Reject(wire.Unsupported, 0, fmt.Sprintf("options[%d]: %v", i, err))
		case err != nil && !isUnknown:
			return o, Reject(wire.Invalid, 0, fmt.Sprintf("options[%d]: %v", i, err))
		}
	}
	return o, nil
}

// UnixMilli returns t in the form of the protocol and the log, in which the zero time is 0.
func UnixMilli(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) }
