package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/schedule"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// setOptions copies the option list of a request to its command, and adds the options of this node.
// It returns a rejection if an option is invalid, or if it is unsupported and not droppable.
func (s *Server) setOptions(cmd locktable.Command, list []wire.Option, arrivedAt time.Time) *result {
	a, _ := cmd.(*locktable.Acquire)
	mayBeRun := a != nil && (len(list) > 0 || a.MinHold != 0)
	if len(list) == 0 && len(s.opts.JobPrefixes) == 0 && !mayBeRun {
		return nil
	}
	o, res := parseOptions(list)
	if res != nil {
		return res
	}
	o.Jobs = s.selectJobs(cmd)
	if o.Result.Outcome != locktypes.NoOutcome || o.Jobs != 0 || mayBeRun {
		o.UnixMilli = unixMilli(arrivedAt)
	}
	if res := s.setPeriod(&o); res != nil {
		return res
	}
	if len(list) > 0 || o.UnixMilli != 0 {
		locktable.SetOptions(cmd, new(o))
	}
	return nil
}

// setPeriod selects the period of a request with a schedule. It does not compare the period with the
// node's clock, because only the lock table can tell a late request from the retry of a granted one.
func (s *Server) setPeriod(o *locktable.Options) *result {
	if s.version.Load() < locktable.VersionPeriods {
		if o.Every != "" || o.Attempts != 0 || o.Completed != 0 {
			return rejection(wire.Unsupported, 0, fmt.Sprintf(
				"a schedule requires cluster version %d; finish the upgrade of all nodes", locktable.VersionPeriods))
		}
		o.StartedAt = 0
	}
	if o.Every == "" {
		return nil
	}
	parsed, err := schedule.Parse(o.Every)
	if err != nil {
		return rejection(wire.Invalid, 0, err.Error())
	}
	o.Period, _ = parsed.RunPeriod(time.UnixMilli(int64(cmp.Or(o.StartedAt, o.UnixMilli)))) // the table validates it
	return nil
}

// parseOptions decodes a client's option list. It skips the unknown options that are droppable.
func parseOptions(list []wire.Option) (o locktable.Options, _ *result) {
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
			return o, rejection(wire.Unsupported, 0, fmt.Sprintf("options[%d]: %v", i, err))
		case err != nil && !isUnknown:
			return o, rejection(wire.Invalid, 0, fmt.Sprintf("options[%d]: %v", i, err))
		}
	}
	return o, nil
}
