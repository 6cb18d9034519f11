package sim

import "time"

// scheduleFaults schedules the faults of client processes and their connections. The faults recur
// until env.faultsEnded is set.
func (env *environment) scheduleFaults() {
	o := &env.opts
	maxDuration := 2 * o.ttl
	randomProcess := func() *clientProcess { return env.processes[env.rand.IntN(len(env.processes))] }
	env.repeat(o.disconnectInterval, func() {
		if c := randomProcess().conns[env.rand.IntN(2)]; c != nil {
			env.countEvent("break")
			c.sever()
		}
	})
	env.repeat(o.pauseInterval, func() {
		env.countEvent("client pause")
		randomProcess().pause(env.randomDuration(0, maxDuration), false)
	})
	env.repeat(o.suspendInterval, func() {
		env.countEvent("client suspend")
		randomProcess().pause(env.randomDuration(0, maxDuration), true)
	})
	env.repeat(o.killInterval, func() { env.kill(randomProcess(), env.randomDuration(0, maxDuration)) })
	env.repeat(o.exitInterval, func() { randomProcess().exit() })
}

// kill crashes p and restarts it after d.
func (env *environment) kill(p *clientProcess, d time.Duration) {
	if !p.alive {
		return
	}
	env.countEvent("client kill")
	p.kill()
	env.runAfter(d, func() {
		if !p.alive && !env.oracle.windingDown {
			p.start()
		}
	})
}

// restartClients starts every client process that is not running.
func (env *environment) restartClients() {
	for _, p := range env.processes {
		if !p.alive {
			p.start()
		}
	}
}
