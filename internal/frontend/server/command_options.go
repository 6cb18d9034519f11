package server

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// setOptions copies the option list of a request to its command, and adds the options of this node.
// It returns a rejection if an option is invalid, or if it is unsupported and not droppable.
func (s *Server) setOptions(cmd locktable.Command, list []wire.Option, arrivedAt time.Time) *result {
	if len(list) == 0 && len(s.opts.JobPrefixes) == 0 {
		return nil
	}
	o, res := parseOptions(list)
	if res != nil {
		return res
	}
	o.Jobs = s.selectJobs(cmd)
	requestsJob := o.Jobs != 0 || o.ExpectEvery != 0
	if o.Result.Outcome != locktypes.NoOutcome || requestsJob {
		o.UnixMilli = unixMilli(arrivedAt)
	}
	if len(list) > 0 || o.Jobs != 0 {
		locktable.SetOptions(cmd, new(o))
	}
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
