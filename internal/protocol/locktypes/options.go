package locktypes

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
	"unicode/utf8"
)

// OptionTag identifies an option. Tags are stored in the log, so a number must never be reused.
type OptionTag uint16

// Tags that a client may send.
const (
	TagOutcome  OptionTag = 1
	TagExitCode OptionTag = 2
	TagMessage  OptionTag = 3
	TagLost     OptionTag = 4
	TagHoldSpan OptionTag = 5
	TagUnused   OptionTag = 6

	TagRetryFailed OptionTag = 7
	TagExpectEvery OptionTag = 8
	TagNotStarted  OptionTag = 9
	TagStartedAt   OptionTag = 10
	TagEvery       OptionTag = 11
	TagAttempts    OptionTag = 12
	TagCompleted   OptionTag = 13

	TagAny    OptionTag = 14
	TagJoin   OptionTag = 15
	TagMember OptionTag = 16
)

// IsForJobs reports whether t is one of the options that a client may add to an Acquire for a job.
func (t OptionTag) IsForJobs() bool { return TagRetryFailed <= t && t <= TagCompleted }

// IsForPools reports whether t is one of the options that direct an Acquire to a pool.
func (t OptionTag) IsForPools() bool { return TagAny <= t && t <= TagMember }

// Tags that only nodes add to a command.
const (
	FirstNodeTag   OptionTag = 100
	TagJobs        OptionTag = 100
	TagTime        OptionTag = 101
	TagLiveness    OptionTag = 102
	TagPeriodStart OptionTag = 103
	TagPeriodEnd   OptionTag = 104
)

// MaxOptionData is the maximum length of Option.Data in bytes.
const MaxOptionData = 4096

// TraceContextLen is the size of a trace ID, a span ID and the trace flags.
const TraceContextLen = 25

// Option is one element of a request's option list.
type Option struct {
	Tag    OptionTag // identifies the option
	Number uint64    // value of a numeric option
	Data   []byte    `wire:"4096"` // value of any other option
	// Droppable is true if a node or cluster that does not support the option should execute the
	// request without it. Otherwise the request is rejected as unsupported.
	Droppable bool
}

// Options is the decoded form of an option list. The protocol and the log carry the same list, so a
// new option needs only a tag, a field, and a case in All and Set.
type Options struct {
	// Result is the holder's report on its work. It applies to a release.
	Result WorkResult
	// Lost ends a hold or a session as expired, because its client could not confirm it in time.
	Lost bool
	// HoldSpan is the trace context of the span that covers the hold. It applies to a release.
	HoldSpan []byte
	// Unused makes a Release undo its grant like a Cancel, because no work was done under it.
	Unused bool

	// RetryFailed makes an Acquire a run of a job, which may be attempted until it succeeds. Its
	// period begins at StartedAt, and lasts for the minimum hold time.
	RetryFailed bool
	// NotStarted makes an Acquire record Result as a run of a job, instead of holding the locks.
	NotStarted bool
	// ExpectEvery makes the locks of an Acquire jobs with this interval, in whole milliseconds.
	ExpectEvery time.Duration
	// StartedAt is the Unix time in milliseconds at which the client's host started the job.
	StartedAt uint64
	// Every makes an Acquire a run of a job with this schedule.
	Every string
	// Attempts limits the runs in one period of the schedule. 0 means no limit.
	Attempts uint32
	// Completed is the token of a run whose release was not confirmed. It makes an Acquire record
	// the success of that run, instead of holding the lock.
	Completed uint64

	// Any makes an Acquire request any free item of the pool that it names.
	Any bool
	// Join makes a shared Acquire request a membership of the pool that it names.
	Join bool
	// Member is the token of a membership. It makes an Acquire wait for that member's next shard or
	// move.
	Member uint64

	// Jobs has bit i set if the lock with index i in an Acquire or UpdateKeys has a job prefix.
	Jobs uint64
	// UnixMilli is the wall-clock time at which a node received a release or a request for a job.
	UnixMilli uint64
	// Liveness has one LivenessState for each session in an Expire.
	Liveness []byte
	// Period is the period of the schedule Every that StartedAt selects.
	Period Period
}

// IsForPool reports whether the options direct an Acquire to a pool.
func (o *Options) IsForPool() bool { return o.Any || o.Join || o.Member != 0 }

// ErrUnknownOption is wrapped by the error of [Options.Set] for an unknown tag.
var ErrUnknownOption = errors.New("unknown option")

// All iterates over the options that are set, in the order of their tags.
func (o *Options) All(yield func(Option) bool) {
	flag := func(isSet bool) uint64 {
		if isSet {
			return 1
		}
		return 0
	}
	emit := func(tag OptionTag, number uint64, data []byte) bool {
		isSet := number != 0 || len(data) > 0 || (tag == TagExitCode && o.Result.HasExitCode)
		isDroppable := (!tag.IsForJobs() && !tag.IsForPools()) || tag == TagStartedAt
		return !isSet || yield(Option{Tag: tag, Number: number, Data: data, Droppable: isDroppable})
	}
	_ = emit(TagOutcome, uint64(o.Result.Outcome), nil) &&
		emit(TagExitCode, uint64(o.Result.ExitCode), nil) &&
		emit(TagMessage, 0, []byte(o.Result.Message)) &&
		emit(TagLost, flag(o.Lost), nil) &&
		emit(TagHoldSpan, 0, o.HoldSpan) &&
		emit(TagUnused, flag(o.Unused), nil) &&
		emit(TagRetryFailed, flag(o.RetryFailed), nil) &&
		emit(TagExpectEvery, uint64(o.ExpectEvery.Milliseconds()), nil) &&
		emit(TagNotStarted, flag(o.NotStarted), nil) &&
		emit(TagStartedAt, o.StartedAt, nil) &&
		emit(TagEvery, 0, []byte(o.Every)) &&
		emit(TagAttempts, uint64(o.Attempts), nil) &&
		emit(TagCompleted, o.Completed, nil) &&
		emit(TagAny, flag(o.Any), nil) &&
		emit(TagJoin, flag(o.Join), nil) &&
		emit(TagMember, o.Member, nil) &&
		emit(TagJobs, o.Jobs, nil) &&
		emit(TagTime, o.UnixMilli, nil) &&
		emit(TagLiveness, 0, o.Liveness) &&
		emit(TagPeriodStart, o.Period.Start, nil) &&
		emit(TagPeriodEnd, o.Period.End, nil)
}

// Set stores one option in o, or returns an error if its tag or value is invalid. It retains
// option.Data.
func (o *Options) Set(option Option) error {
	number, data := option.Number, option.Data
	switch option.Tag {
	case TagOutcome:
		if number > uint64(Interrupted) {
			return fmt.Errorf("outcome: %d is not 1 (succeeded), 2 (failed) or 3 (interrupted)", number)
		}
		o.Result.Outcome = Outcome(number)
	case TagExitCode:
		if number > math.MaxUint32 {
			return fmt.Errorf("exit code: %d exceeds the maximum of %d", number, uint32(math.MaxUint32))
		}
		o.Result.ExitCode, o.Result.HasExitCode = uint32(number), true
	case TagMessage:
		if len(data) > MaxMessageLen || !utf8.Valid(data) {
			return fmt.Errorf("message: must be at most %d bytes of UTF-8", MaxMessageLen)
		}
		o.Result.Message = string(data)
	case TagLost:
		o.Lost = number != 0
	case TagHoldSpan:
		if len(data) != TraceContextLen {
			return fmt.Errorf("hold span: has %d bytes instead of %d", len(data), TraceContextLen)
		}
		o.HoldSpan = data
	case TagUnused:
		o.Unused = number != 0
	case TagRetryFailed:
		o.RetryFailed = number != 0
	case TagExpectEvery:
		if number < uint64(MinJobInterval.Milliseconds()) || number > uint64(MaxJobInterval.Milliseconds()) {
			return fmt.Errorf("expect every: %d ms is not between %v and %v", number, MinJobInterval, MaxJobInterval)
		}
		o.ExpectEvery = time.Duration(number) * time.Millisecond
	case TagNotStarted:
		o.NotStarted = number != 0
	case TagStartedAt:
		if number > MaxUnixMilli {
			return fmt.Errorf("started at: %d is not a Unix time in milliseconds", number)
		}
		o.StartedAt = number
	case TagEvery:
		if len(data) == 0 || len(data) > MaxScheduleLen || !utf8.Valid(data) {
			return fmt.Errorf("every: must be 1 to %d bytes of UTF-8", MaxScheduleLen)
		}
		o.Every = string(data)
	case TagAttempts:
		if number == 0 || number > MaxAttempts {
			return fmt.Errorf("attempts: %d is not between 1 and %d", number, MaxAttempts)
		}
		o.Attempts = uint32(number)
	case TagCompleted:
		o.Completed = number
	case TagAny:
		o.Any = number != 0
	case TagJoin:
		o.Join = number != 0
	case TagMember:
		o.Member = number
	default:
		return o.setNodeOption(option)
	}
	return nil
}

// setNodeOption is like Set for the options that only nodes add.
func (o *Options) setNodeOption(option Option) error {
	number, data := option.Number, option.Data
	switch option.Tag {
	case TagPeriodStart:
		o.Period.Start = number
	case TagPeriodEnd:
		o.Period.End = number
	case TagJobs:
		o.Jobs = number
	case TagTime:
		o.UnixMilli = number
	case TagLiveness:
		if slices.ContainsFunc(data, func(state byte) bool { return LivenessState(state) > Disconnected }) {
			return errors.New("liveness: unknown state")
		}
		o.Liveness = data
	default:
		return fmt.Errorf("%w %d", ErrUnknownOption, option.Tag)
	}
	return nil
}
