package cron

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/internal/work"
)

// Lock has the same method set as gocron.Lock.
type Lock interface {
	Unlock(ctx context.Context) error
}

// A Locker acquires a lock for each run of a job. A Locker[gocron.Lock] implements gocron.Locker.
// It is safe for concurrent use.
type Locker[L Lock] struct {
	settings
	prefix string

	mu   sync.Mutex      // guards runs
	runs map[string]*run // runs in progress in this process, by lock name
}

// A run is one execution of a job.
type run struct {
	lock  *client.Lock
	start time.Time // time of the call to Locker.Lock

	// lacksOutcome is set if the options need an outcome, and Task has not run.
	lacksOutcome atomic.Bool

	// job identifies the job. gocron passes the same context to Locker.Lock and to the task, and
	// each job has its own.
	job    <-chan struct{}
	unlock func(context.Context) error
}

// Unlock implements Lock.
func (r *run) Unlock(ctx context.Context) error { return r.unlock(ctx) }

// NewLocker returns a Locker that uses c. The type argument must be gocron.Lock, or [Lock] for use
// without gocron. The name of each lock is prefix followed by the name of the job.
//
// A lock is held for as long as its job runs. No other run starts until atLeast after the start of
// that run, even if the job fails or the process exits. Choose a duration that is more than twice
// the clock skew between the replicas, and shorter than the job's interval. If atLeast is 0, the
// lock only prevents overlapping runs. To use a different duration for one job, pass another Locker
// to gocron.WithDistributedJobLocker. To repeat a failed run, see [RetryFailed].
func NewLocker[L Lock](c *client.Client, prefix string, atLeast time.Duration, opts ...Option) (*Locker[L], error) {
	s, err := newSettings(c, atLeast, opts)
	if err != nil {
		return nil, err
	}
	if _, ok := any(&run{}).(L); !ok {
		return nil, fmt.Errorf("cron: %w type argument %v: use gocron.Lock", client.ErrInvalid, reflect.TypeFor[L]())
	}
	return &Locker[L]{settings: s, prefix: prefix, runs: make(map[string]*run)}, nil
}

// Lock acquires the lock for a run of the job with the given name. It waits for a current holder
// only with [Wait]. The error matches [client.ErrNotAcquired] if the job is running or has run
// within the minimum hold time, and [client.ErrUnavailable] if the cluster did not respond in time.
// It matches [client.ErrMissed], and is logged, if that run has failed or is overdue.
//
// [client.Client.Shutdown] and [client.Client.Close] wait for the call to Unlock. Until that call,
// this Locker skips the job even if [AtMost] or a loss has ended the hold, because two runs would
// overlap. A job must therefore return when its context is canceled.
//
// Set the name with gocron.WithName. gocron's default is the name of the task's function, which
// changes when the code is moved, and is the same for all jobs that share a function.
func (l *Locker[L]) Lock(ctx context.Context, job string) (L, error) {
	name, jobCtx := l.prefix+job, ctx
	r := &run{job: ctx.Done(), start: time.Now()}
	endWork := sync.OnceFunc(func() { work.FromContext(r.lock.Context()).End() })
	r.unlock = func(ctx context.Context) error {
		lacksOutcome := r.lacksOutcome.Swap(false)
		if lacksOutcome && l.job.retryFailed && r.lock.Err() == nil && jobCtx.Err() == nil {
			_ = r.lock.SetResult(client.Result{Outcome: client.OutcomeSucceeded, Message: "no outcome was reported"})
		}
		endWork()
		err := release(ctx, r.lock)
		l.remove(name, r)
		l.logReleaseError(ctx, r.lock, err)
		if lacksOutcome {
			l.log.ErrorContext(ctx, "lockd: scheduled job reported no outcome; wrap it with Locker.Task", "lock", name)
		}
		return err
	}
	err := l.admit(ctx, name, func(ctx context.Context) (err error) {
		acquire, opts := l.client.TryLock, l.job.lockOptions()
		if l.job.wait > 0 {
			acquire = l.client.Lock
		}
		if l.atLeast > 0 {
			opts = append(opts, client.AtLeast(l.atLeast), client.StartedAt(r.start))
		}
		// An earlier run may still be executing after it lost its lock. A new run would overlap
		// with it, and Context could not distinguish the two.
		if err := l.add(name, r); err != nil {
			return err
		}
		lock, err := acquire(ctx, name, opts...)
		if err != nil {
			return err
		}
		work.FromContext(lock.Context()).Begin()
		l.mu.Lock()
		r.lock = lock
		l.mu.Unlock()
		return holdError(lock)
	})
	var lock L
	switch {
	case err == nil:
		r.lacksOutcome.Store(l.job.needsOutcome())
		lock, _ = any(r).(L) // NewLocker has checked the type
	case r.lock != nil:
		work.Discard(work.FromContext(r.lock.Context()))
		_ = r.Unlock(ctx) // the grant arrived too late; Unlock logs its own error
	default:
		l.remove(name, r)
	}
	l.logAdmitError(ctx, name, err)
	return lock, err
}

// add registers r, unless the name already has a run in progress. That is an ordinary skip only
// within the earlier run's minimum hold time, or if there is none, and while its lock is not lost.
func (l *Locker[L]) add(name string, r *run) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch earlier := l.runs[name]; {
	case earlier == nil:
		l.runs[name] = r
		return nil
	case l.atLeast > 0 && r.start.Sub(earlier.start) >= l.atLeast,
		earlier.lock != nil && errors.Is(earlier.lock.Err(), client.ErrLockLost):
		return earlierRunError(name)
	}
	return fmt.Errorf("cron: acquire %q: %w by an earlier run in this process", name, client.ErrNotAcquired)
}

func (l *Locker[L]) remove(name string, r *run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.runs[name] == r {
		delete(l.runs, name)
	}
}

// Context returns a copy of ctx that is also canceled when the running job loses its lock. The
// cause then matches [client.ErrLockLost]. [client.TokenFrom] returns the fencing token from the
// new context. The caller must call the cancel function when the job ends.
//
// The argument identifies the job, so it must be the context that gocron passed to the task. Add
// any timeout afterward. For any other context, Context logs an error and returns a context that is
// canceled with [ErrNoLock].
func (l *Locker[L]) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	r := l.find(ctx.Done())
	if r == nil {
		l.log.ErrorContext(ctx, "lockd: Locker.Context requires the context that gocron passed to the running task")
		return newJobContext(ctx, nil)
	}
	return newJobContext(ctx, r.lock)
}

// Task adapts a job to gocron.NewTask. The job receives the context of [Locker.Context], and the
// release reports [client.ResultOf] its error. gocron does not pass that error to the Locker, so
// the runs of other tasks have no outcome. A job that returns nil after its context has ended counts
// as interrupted.
//
// The task returns the job's error. After a run that exceeded [AtMost], the error also matches
// [client.ErrTimeLimit], even if the job returned nil.
func (l *Locker[L]) Task(job func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		r := l.find(ctx.Done())
		ctx, cancel := l.Context(ctx)
		defer cancel()
		if r == nil {
			return context.Cause(ctx)
		}
		r.lacksOutcome.Store(false)
		lock := r.lock
		result := client.Result{Outcome: client.OutcomeFailed} // unless the job returns
		defer func() { _ = lock.SetResult(result) }()          // the outcome is valid
		err := work.FromContext(lock.Context()).Call(ctx, job)
		lockErr := lock.Err()
		result = client.ResultOf(errors.Join(err, lockErr))
		if work.IsCancellation(ctx, err) || (err == nil && ctx.Err() != nil) {
			result.Outcome = client.OutcomeInterrupted
		}
		if errors.Is(lockErr, client.ErrTimeLimit) && !errors.Is(err, client.ErrTimeLimit) {
			return errors.Join(fmt.Errorf("cron: run %q: %w", lock.Name(), lockErr), err)
		}
		return err
	}
}

// find returns the run of the job, or nil unless exactly one run belongs to the job.
func (l *Locker[L]) find(job <-chan struct{}) *run {
	l.mu.Lock()
	defer l.mu.Unlock()
	var found *run
	for _, r := range l.runs {
		if r.job != job || r.lock == nil {
			continue
		}
		if found != nil {
			return nil
		}
		found = r
	}
	return found
}
