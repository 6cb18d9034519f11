// Package client is the Go client of lockd.
//
//	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//	defer stop()
//	c, err := client.New(client.Config{Endpoints: []string{"127.0.0.1:7400"}})
//	if err != nil {
//		return err
//	}
//	defer func() {
//		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
//		defer cancel()
//		c.Close(ctx)
//	}()
//	return c.WithLock(ctx, "jobs/nightly", func(ctx context.Context, l *client.Lock) error {
//		return run(ctx, l.Token()) // ctx ends on a signal, or when the lock may be lost
//	})
//
// # Holding a lock
//
// A lock is held until [Lock.ValidUntil]. That time moves forwards as long as the cluster confirms the session. [Lock.Context] ends when it has
// passed, or when the lock is unlocked or taken away, and [context.Cause] says why. So whatever takes a context stops with the lock.
//
// [Lock.Err] looks at the clock itself, and so does Err of every context that the client gives out: a process that was stopped sees the loss as
// soon as it asks. A context that you derive from one ends by a timer: after a suspend up to a tenth of the TTL late, at most 1 s.
//
// A lost connection does not lose the lock. The client goes on over another node, and keeps its place in every queue, and the lock while it is
// valid.
//
// No lock service can stop a holder that is paused between a check and a write. Send [Lock.Token] with every write, and let the resource refuse
// a token that is too old. Package guard and [Client.CheckToken] help it.
//
// # Sessions and owners
//
// A [Session] is what the cluster watches. One KeepAlive keeps it, and any number of locks in it. A Client has a default session, opened with the
// first lock.
//
// Concurrent calls compete like separate programs, even if their contexts derive from the same
// [Lock.Context]. A call that requests a name which one of its enclosing locks still holds would
// wait for itself. It returns [ErrAlreadyHeld] instead, or enters the lock again with [Reentrant].
//
// # Watching
//
// [Client.Watch] tells what happens to locks, and [Client.Observe] who leads an election. Both are loops that end with their ctx:
//
//	for e, err := range c.Watch(ctx, "jobs/", client.Prefix()) {
//
// Nothing is missed when a node fails. Who was away for too long is told so, and then how things are.
//
// # Errors
//
// Calls fail with an [*Error]. It says what was asked for, which node answered and whether the outcome is known, and wraps one of the sentinels.
// The client repeats a request until ctx ends, unless the cluster has refused it for good. If ctx ends while the cluster may have granted the
// lock, the client cancels the request in the background: a grant that nobody waits for is given back.
//
// # Concurrency
//
// Everything is safe for concurrent use. Every blocking call ends with its ctx, whatever the network does. Nothing runs after [Client.Close] has
// returned.
package client
