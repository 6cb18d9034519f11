package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// step is a request to repeat one operation in closed loops, called tasks. Task i uses lane
// i%Lanes. Each task runs the operation at least Count times, and until Window has elapsed.
type step struct {
	Operation    string
	Lanes, Tasks int
	Count        int
	Window       time.Duration
}

// lane is a lock name that belongs to one operation of one worker, and the state that the operation
// keeps between its runs. Tasks that share a lane may use only its name.
type lane struct {
	name  string
	runs  int
	state any
}

// newName returns a name that has not been used.
func (l *lane) newName() string {
	l.runs++
	return fmt.Sprint(l.name, "-", l.runs)
}

// names returns the four names of the operation "several".
func (l *lane) names() []string {
	return []string{l.name + "-a", l.name + "-b", l.name + "-c", l.name + "-d"}
}

// withState calls use with the lane's state. The lane's first call, in the warmup, creates it.
func withState[T any](l *lane, create func() (T, error), use func(T) error) (err error) {
	state, ok := l.state.(T)
	if !ok {
		if state, err = create(); err != nil {
			return err
		}
		l.state = state
	}
	return use(state)
}

// actions maps the name of an operation to a function that runs it once and checks its result.
type actions map[string]func(*lane) error

// actionsFunc connects to a cluster through one interface. The connection, the holds and the
// watches of the actions end with the worker.
type actionsFunc func(ctx context.Context, j job) (actions, error)

var errWrongResult = errors.New("unexpected result")

// expect returns err, or errWrongResult if err is nil and the result is not correct.
func expect(err error, isCorrect bool) error {
	if err == nil && !isCorrect {
		return errWrongResult
	}
	return err
}

// expectError returns an error unless err matches want.
func expectError(err, want error) error {
	if errors.Is(err, want) {
		return nil
	}
	return errors.Join(fmt.Errorf("%w: want error %q", errWrongResult, want.Error()), err)
}

func errorOf[T any](_ T, err error) error { return err }

// runBreadth runs the steps that it receives, and reports the stats of each.
func runBreadth(ctx context.Context, j job, report func(stats) error, _ <-chan struct{}) (stats, error) {
	connect := interfaceByName(j.Interface).connect
	if connect == nil {
		return stats{}, fmt.Errorf("unknown interface %q", j.Interface)
	}
	all, err := connect(ctx, j)
	if err != nil {
		return stats{}, err
	}
	if err := report(stats{}); err != nil {
		return stats{}, err
	}
	lanes := map[string][]*lane{}
	for s := range j.steps {
		if all[s.Operation] == nil {
			return stats{}, fmt.Errorf("unknown operation %q", s.Operation)
		}
		for i := len(lanes[s.Operation]); i < s.Lanes; i++ {
			name := fmt.Sprintf("bench/%d-%s-%d", os.Getpid(), s.Operation, i)
			lanes[s.Operation] = append(lanes[s.Operation], &lane{name: name})
		}
		st, err := s.run(ctx, all[s.Operation], lanes[s.Operation])
		if err != nil {
			return stats{}, err
		}
		if err := report(st); err != nil {
			return stats{}, err
		}
	}
	return stats{}, nil
}

func (s step) run(ctx context.Context, action func(*lane) error, lanes []*lane) (stats, error) {
	before, err := childTime()
	if err != nil {
		return stats{}, err
	}
	counts := make([]uint64, s.Tasks)
	start := time.Now()
	err = inParallel(ctx, s.Tasks, s.Tasks, func(_ context.Context, i int) error {
		for counts[i] < uint64(s.Count) || time.Since(start) < s.Window {
			if err := action(lanes[i%s.Lanes]); err != nil {
				return err
			}
			counts[i]++
		}
		return nil
	})
	after, timeErr := childTime()
	return stats{Grants: counts, ChildCPU: after - before}, errors.Join(err, timeErr)
}

// childTime returns the CPU time of the child processes that have exited.
func childTime() (time.Duration, error) {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_CHILDREN, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), err
}
