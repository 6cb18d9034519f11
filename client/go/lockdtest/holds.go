package lockdtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// maxBubbleWait replaces maxWait while Lose waits in a bubble, where the code under test may sleep
// until its next scheduled run.
const maxBubbleWait = time.Hour + maxWait

// settleTime is how long the code under test holds a lock, at least, before Lose ends the hold.
const settleTime = 5 * time.Millisecond

// Hold acquires the named lock as another client, whose identity is "lockdtest". The lock is held
// until the caller unlocks it or the test ends. Hold fails the test if the lock is not granted
// within 10 seconds.
//
// The options are those of [client.Client.Lock]. For example, Hold("db", client.Slots(3)) takes one
// slot of a semaphore, and Hold on the name of an election makes the other client the leader.
func (n *Node) Hold(name string, opts ...client.Option) *client.Lock {
	n.t.Helper()
	opts = append([]client.Option{client.MaxWait(maxWait)}, opts...)
	l, err := n.other.Lock(context.WithoutCancel(n.t.Context()), name, opts...)
	if err != nil {
		n.t.Fatalf("lockdtest: Hold: %v", err)
	}
	return l
}

// Lose waits until the code under test holds the named lock, election or lease, and then ends that
// hold immediately, as [client.Client.Break] does with the option Now. The holder's error matches
// [client.ErrLockLost] and [client.ErrBroken]. If the code under test has several holds of a shared
// lock or a semaphore, Lose ends them all. It never ends a hold of [Node.Hold].
//
// If the lock is that of a finished job, Lose instead forgets the job's periods, so that the test can
// run it again. A minimum hold ([client.AtLeast]) counts as a hold. A cron Elector keeps its minimum
// hold on the name of the election followed by "/runs".
//
// The job must block while it holds the lock, because Lose can miss a hold that ends by itself.
// Either Lose or the job runs in a new goroutine, or the job calls Lose through a stub. Lose fails
// the test and closes the client of [Start] if the lock is not held within 10 seconds, within an
// hour in a synctest bubble, or before the test ends.
//
// In a bubble, the job runs until it blocks before it loses the lock. In real time it gets 5 ms, so
// on a busy machine it can lose the lock before its work starts. To rule that out, call Lose after
// a signal from the job.
//
// When Lose returns, the holder's context is canceled and its Err method reports the loss. There
// are three exceptions:
//   - A client that uses [Node.Endpoint] has been sent the loss, but may not have read it yet.
//   - A disconnected client receives the loss after [Node.Reconnect], unless its deadline passes
//     first.
//   - A lease that has not been renewed since its client lost the connection ends at its next
//     renewal.
func (n *Node) Lose(name string) {
	n.t.Helper()
	n.losing.Begin()
	defer n.losing.End()
	if err := n.lose(name); err != nil {
		// Fatalf stops only this goroutine, so a job in the test's goroutine would never return.
		defer n.closeClient(n.app)
		n.t.Fatalf("lockdtest: Lose(%q): %v", name, err)
	}
}

func (n *Node) lose(name string) error {
	if err := locktypes.ValidateName(name); err != nil {
		return fmt.Errorf("invalid name: %w", err)
	}
	timeout := maxWait
	if n.inBubble {
		timeout = maxBubbleWait
	}
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	for {
		granted := n.network.nextGrant()
		if lost, err := n.breakHolds(name); lost || err != nil {
			return err
		}
		select {
		case <-granted:
		case <-n.ended:
			return errors.New("the test ended before the code under test held the lock")
		case <-deadline.C:
			return fmt.Errorf("the code under test did not hold the lock within %v%s", timeout, n.describeLocks())
		}
	}
}

// breakHolds ends the holds of a lock that the code under test has received, and waits until their
// loss is delivered. It reports whether there were any.
func (n *Node) breakHolds(name string) (lost bool, err error) {
	ctx, cancel := n.withTimeout(maxWait)
	defer cancel()
	holders, err := n.holdsUnderTest(ctx, name)
	if err != nil {
		return false, err
	}
	if len(holders) == 0 {
		return n.forgetFinishedJob(ctx, name)
	}
	n.settle()
	// Read the holds again, because a job may have finished and left only a minimum hold.
	current, err := n.holdsUnderTest(ctx, name)
	if err != nil {
		return false, err
	}
	holders = slices.DeleteFunc(current, func(h client.Holder) bool {
		return !slices.ContainsFunc(holders, func(settled client.Holder) bool { return settled.Token == h.Token })
	})
	// In reverse order of their grants, so that the loss of an outer hold does not make the code
	// under test release an inner one.
	for _, h := range slices.Backward(holders) {
		err := n.other.Break(ctx, name, h.Token, client.BreakOptions{Now: true, Reason: "Node.Lose"})
		if errors.Is(err, client.ErrNotHeld) {
			continue // released in the meantime
		}
		if err != nil {
			return false, err
		}
		isLease := h.Session == client.SessionID{}
		if h.Retained == client.EndUnknown && !n.network.awaitLoss(ctx, h.Token, isLease) {
			return false, fmt.Errorf("the holder %q did not receive the loss within %v", h.Identity, maxWait)
		}
		lost = true
	}
	if lost && n.inBubble {
		n.settle()
	}
	return lost, nil
}

// forgetFinishedJob forgets the periods of a job whose lock is not in use, and reports whether there
// was such a job.
func (n *Node) forgetFinishedJob(ctx context.Context, name string) (bool, error) {
	if _, err := n.other.Get(ctx, name); !errors.Is(err, client.ErrNotFound) {
		return false, err
	}
	if err := n.other.ForgetJob(ctx, name); errors.Is(err, client.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	// The job's first run may have started in the meantime.
	if _, err := n.other.Get(ctx, name); !errors.Is(err, client.ErrNotFound) {
		return false, err
	}
	return true, nil
}

// holdsUnderTest returns the holds and minimum holds that the code under test has received.
func (n *Node) holdsUnderTest(ctx context.Context, name string) ([]client.Holder, error) {
	info, err := n.other.Get(ctx, name, client.Limit(wire.MaxEntries))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return nil, err
	}
	return slices.DeleteFunc(info.Holders, func(h client.Holder) bool {
		return h.Ended != client.EndUnknown || !n.network.wasGranted(h.Token)
	}), nil
}

// settle gives the code under test time to react to a message, such as by starting its work after a
// grant. In a bubble, any sleep lasts until all other goroutines are blocked. Unlike synctest.Wait,
// it is allowed in several goroutines at once.
func (n *Node) settle() {
	if n.inBubble {
		time.Sleep(time.Nanosecond)
	} else {
		time.Sleep(settleTime)
	}
}

// describeLocks lists the first locks that are in use, which reveals a misspelled name.
func (n *Node) describeLocks() string {
	const maxListed = 10
	ctx, cancel := n.withTimeout(maxWait)
	defer cancel()
	var locks []string
	for l, err := range n.other.List(ctx, "") {
		if err != nil || len(locks) == maxListed {
			break
		}
		locks = append(locks, l.Name)
	}
	if len(locks) == 0 {
		return " (no lock is in use)"
	}
	return fmt.Sprintf(" (locks in use: %q)", locks)
}
