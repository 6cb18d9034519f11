package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

// numLearners is the number of non-voting nodes in the learners trial.
const numLearners = 5

// lockdViaLearners is lockd with clients that prefer to connect to learners.
var lockdViaLearners = func() system {
	s := lockd
	s.name = "carried"
	s.description = "cmd/lockd and client/go, with clients that prefer learners"
	s.connect = connectLockd(client.PreferLearners, false)
	return s
}()

// learnersTrial measures the leader CPU used by idle sessions, first when they connect to learners
// and then when they connect to the leader. It subtracts the leader's CPU usage without sessions.
func learnersTrial(ctx context.Context, c *cluster, s scale, j job) (metrics, error) {
	leader, err := c.waitLeader(ctx)
	if err != nil {
		return nil, err
	}
	learnerAddrs, err := demoteToLearners(ctx, c, leader)
	if err != nil {
		return nil, err
	}
	j.ServerPIDs = []int{leader.Process.PID()}
	noSessions := s
	noSessions.Sessions = 0
	base, err := idleTrial(ctx, c, noSessions, j)
	if err != nil {
		return nil, err
	}
	j.System, j.Endpoints = lockdViaLearners.name, learnerAddrs
	viaLearners, err := idleTrial(ctx, c, s, j)
	if err != nil {
		return nil, err
	}
	if err := rig.Sleep(ctx, idleTTL); err != nil { // let the learners' sessions expire
		return nil, err
	}
	j.System, j.Endpoints = lockd.name, []string{leader.Client}
	direct, err := idleTrial(ctx, c, s, j)
	if err != nil {
		return nil, err
	}
	if current, err := c.waitLeader(ctx); err != nil || current != leader {
		return nil, errors.Join(errors.New("leader changed during the trial"), err)
	}
	if lost := viaLearners["idle-lost"] + direct["idle-lost"]; lost > 0 {
		return nil, fmt.Errorf("%v sessions were lost", lost)
	}
	cost := func(m metrics) float64 { return m["idle"] - base["idle"] }
	return metrics{
		"leader-base":  base["idle"],
		"leader-over":  cost(viaLearners),
		"leader-led":   cost(direct),
		"leader-share": cost(viaLearners) / cost(direct),
	}, nil
}

// demoteToLearners demotes numLearners followers and returns their client addresses.
func demoteToLearners(ctx context.Context, c *cluster, leader *rig.Node) (addresses []string, err error) {
	for _, n := range c.members {
		if n == leader || len(addresses) == numLearners {
			continue
		}
		cmd := exec.CommandContext(ctx, c.binary, "cluster", "demote", n.Name, "--http", leader.HTTP)
		out, err := cmd.CombinedOutput()
		if err != nil {
			return nil, errors.Join(fmt.Errorf("demote %s: %s", n.Name, out), err)
		}
		addresses = append(addresses, n.Client)
	}
	return addresses, nil
}
