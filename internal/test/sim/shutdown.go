package sim

import (
	"fmt"

	"github.com/lockd/lockd/session"
)

// starvedWorker describes a worker that has not acquired a lock since the faults ended. It returns
// "" if there is none.
func (env *environment) starvedWorker() string {
	for _, p := range env.processes {
		for i, wk := range p.workers {
			if wk.grants == 0 {
				return fmt.Sprintf("worker %d of client %d", i, p.id)
			}
		}
	}
	return ""
}

// outstandingWork describes a remaining call, hold or waiter. It returns "" if there is none.
func (env *environment) outstandingWork() string {
	for _, p := range env.processes {
		switch {
		case len(p.calls)+len(p.keyCalls) > 0:
			return fmt.Sprintf("client %d has an unfinished call", p.id)
		case len(p.holds)+len(p.leases) > 0:
			return fmt.Sprintf("client %d still holds a lock", p.id)
		}
	}
	if names := env.oracle.table.Names(""); len(names) > 0 {
		return fmt.Sprintf("locks still have holders or waiters: %q", names)
	}
	return ""
}

// killHalf kills the first half of the client processes and returns their sessions.
func (env *environment) killHalf() (dead []session.Ref) {
	for _, p := range env.processes[:(len(env.processes)+1)/2] {
		if ref, ok := p.core.Ref(); ok && p.alive {
			dead = append(dead, sessionRef(ref))
		}
		p.kill()
	}
	return dead
}
