package client

import (
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A callKind is a property of a call that rules out some options.
type callKind struct {
	name    string
	matches func(*acquireRequest) bool
}

var (
	aTry          = callKind{"a call that does not wait", func(req *acquireRequest) bool { return req.isTry }}
	aLease        = callKind{"a lease", func(req *acquireRequest) bool { return req.op == opLease }}
	anElection    = callKind{"an election", func(req *acquireRequest) bool { return req.op == opCampaign }}
	aSemaphore    = callKind{"a semaphore", func(req *acquireRequest) bool { return req.msg.Mode == ModeSlot }}
	manyNames     = callKind{"several names", func(req *acquireRequest) bool { return len(req.msg.Names) > 1 }}
	aSharedLock   = callKind{"a shared lock", func(req *acquireRequest) bool { return req.isShared }}
	aScheduledJob = callKind{"a job with Every", func(req *acquireRequest) bool { return req.hasSchedule }}
	aPool         = callKind{"a pool", func(req *acquireRequest) bool { return req.pool != nil || req.op == opShards }}
	shards        = callKind{"RunShards", func(req *acquireRequest) bool { return req.op == opShards }}
	noLeadLoop    = callKind{"a call other than Lead and RunElection", func(req *acquireRequest) bool {
		return req.op != opCampaign || !req.hasFunction
	}}
)

// optionRules lists the options that some calls cannot honor.
var optionRules = []struct {
	name       string
	isSet      func(*acquireRequest) bool
	rejectedBy []callKind
}{
	{"Shared", func(req *acquireRequest) bool { return req.isShared }, []callKind{anElection, aPool}},
	{"Slots", func(req *acquireRequest) bool { return req.msg.Mode == ModeSlot }, []callKind{anElection, aPool}},
	{"AnyItem", func(req *acquireRequest) bool { return req.pool != nil }, []callKind{manyNames, shards}},
	{"Timeout", func(req *acquireRequest) bool { return req.hasTimeout }, []callKind{shards}},
	{"Priority", func(req *acquireRequest) bool { return req.priority != 0 }, []callKind{shards}},
	{"OnQueued", func(req *acquireRequest) bool { return req.onQueued != nil }, []callKind{shards}},
	{"MaxWait", func(req *acquireRequest) bool { return req.msg.Wait != wire.Forever }, []callKind{shards}},
	{"MaxWait", func(req *acquireRequest) bool { return req.msg.Wait != 0 }, []callKind{aTry}},
	{"AtLeast", func(req *acquireRequest) bool { return req.hasMinHold }, []callKind{aLease, aScheduledJob, aPool}},
	{"AtMost", func(req *acquireRequest) bool { return req.hasLimit }, []callKind{aLease}},
	{
		"BackgroundRelease", func(req *acquireRequest) bool { return req.inBackground },
		[]callKind{aLease, aScheduledJob},
	},
	{"Every", aScheduledJob.matches, []callKind{anElection, aSharedLock, aSemaphore, manyNames, aPool}},
	{"ExpectEvery", func(req *acquireRequest) bool { return req.hasInterval }, []callKind{aScheduledJob, aPool}},
	{
		"RetryFailed", func(req *acquireRequest) bool { return req.job != nil && req.job.RetryFailed },
		[]callKind{aScheduledJob},
	},
	{"OnBreak", func(req *acquireRequest) bool { return req.hooks.orDefault().onBreak != nil }, []callKind{aLease}},
	{"StopOnBreak", func(req *acquireRequest) bool { return req.hooks.orDefault().stopOnBreak }, []callKind{aLease}},
	{
		"YieldAfter", func(req *acquireRequest) bool { return req.hooks.orDefault().yieldAfter > 0 },
		[]callKind{noLeadLoop},
	},
	{
		"Reentrant", func(req *acquireRequest) bool { return req.msg.Reentrant },
		[]callKind{aLease, aSemaphore, manyNames, aScheduledJob, aPool},
	},
}

// checkOptions returns an error if the call cannot honor an option of req.
func (req *acquireRequest) checkOptions() error {
	for _, rule := range optionRules {
		if !rule.isSet(req) {
			continue
		}
		for _, kind := range rule.rejectedBy {
			if kind.matches(req) {
				return fmt.Errorf("%w: %s does not apply to %s", ErrInvalid, rule.name, kind.name)
			}
		}
	}
	return nil
}

// readOptionRules lists the reads that honor each option. Stale applies to all of them.
var readOptionRules = []struct {
	name  string
	isSet func(*readOptions) bool
	ops   []string
}{
	{"Limit", func(o *readOptions) bool { return o.hasLimit }, []string{opGet}},
	{"WithLiveness", func(o *readOptions) bool { return o.liveness }, []string{opGet, opList, opSessions, opSession}},
	{"WithLocks", func(o *readOptions) bool { return o.withLocks }, []string{opSession}},
	{"WithHolder", func(o *readOptions) bool { return o.withHolder }, []string{opList}},
	{"a filter by holder", func(o *readOptions) bool { return o.filtered }, []string{opList}},
	{"NameContains", func(o *readOptions) bool { return o.search != "" }, []string{opList}},
	{"GroupBy", func(o *readOptions) bool { return o.delimiter != "" }, []string{opList}},
	{"AfterName", func(o *readOptions) bool { return o.afterName != "" }, []string{opList}},
	{"AfterIndex", func(o *readOptions) bool { return o.afterIndex != 0 }, []string{opSessions}},
	{"PageSize", func(o *readOptions) bool { return o.pageSize != 0 }, []string{opList, opSessions}},
	{
		"PageTimeout", func(o *readOptions) bool { return o.pageTimeout != 0 },
		[]string{opList, opSessions, opSession, opJobs, opPool, opPools},
	},
}

// check returns an error if the read op cannot honor an option.
func (o *readOptions) check(op, name string) error {
	for _, rule := range readOptionRules {
		if rule.isSet(o) && !slices.Contains(rule.ops, op) {
			err := fmt.Errorf("%w: %s does not apply to this call", ErrInvalid, rule.name)
			return &Error{Op: op, Name: name, Known: true, Err: err}
		}
	}
	return nil
}
