//go:build unix

package clients

import (
	"context"
	"sync/atomic"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func nominate(fx *fixture) {
	d := fx.connect(longTTL)
	hold := d.call(lock("a"))
	fx.queueAsOther("a")
	second := fx.queueAsOther("a")
	d.call(Request{Op: "nominate", TargetID: hold.ID, Name: "a", Waiter: 1})
	checkEqual(fx, "held after the nomination", d.held(hold), true)
	d.release(hold)
	checkEqual(fx, "end of the previous hold", second().Previous().How, client.EndHandedOver)
}

func handOver(fx *fixture) {
	d := fx.connect(longTTL)
	hold := d.call(lock("a"))
	var preparing atomic.Bool
	prepareCtx, finishPreparing := context.WithCancel(fx.Context())
	defer finishPreparing()
	fx.queueAsOther("a")
	second := fx.queueAsOther("a", client.Prepare(func(context.Context) {
		preparing.Store(true)
		<-prepareCtx.Done()
	}))
	id := d.send(Request{
		Op: "hand_over", TargetID: hold.ID, Name: "a", Waiter: 1, WaitMillis: new(int(longTTL.Milliseconds())),
	})
	fx.await("the successor to prepare", preparing.Load)
	checkEqual(fx, "held while the successor prepares", d.held(hold), true)
	finishPreparing()
	d.wantSuccess(id)
	checkEqual(fx, "held after the handover", d.held(hold), false)
	checkEqual(fx, "end of the previous hold", second().Previous().How, client.EndHandedOver)

	// The timeout ends the wait for a successor that never becomes ready.
	hold = d.call(lock("b"))
	slow := fx.queueAsOther("b", client.Prepare(func(ctx context.Context) { <-ctx.Done() }))
	d.call(Request{Op: "hand_over", TargetID: hold.ID, Name: "b", WaitMillis: new(50)})
	checkEqual(fx, "holder after the timeout", slow().Token(), fx.holder("b").Token)
}

func prepareForHandover(fx *fixture) {
	d := fx.connect(longTTL)
	var sentReady atomic.Bool
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if m.Type() == wire.TypeReady {
			sentReady.Store(true)
		}
		return m
	})
	for _, r := range []Request{
		{Op: "lock", Names: []string{"with a callback"}, Prepare: true},
		{Op: "lock", Names: []string{"without a callback"}},
	} {
		name := r.Names[0]
		holder := fx.lockAsOther(name)
		id := d.send(r)
		fx.awaitLock(name, 1, 1)
		ctx, result := fx.stepContext(), make(chan error, 1)
		go func() { result <- holder.HandOver(ctx, client.Waiter{}, longTTL) }()
		if r.Prepare {
			d.next(id, "nominated")
			d.call(lock("follows any earlier command"))
			checkEqual(fx, "ready before the callback returned", sentReady.Load(), false)
			d.call(Request{Op: "finish", TargetID: id})
		}
		fx.must(<-result)
		checkEqual(fx, "end of the previous hold", d.wantSuccess(id).Previous, "handed on")
	}
}

func electionPriorities(fx *fixture) {
	d := fx.connect(longTTL)
	leader := fx.lockAsOther("a")
	fx.queueAsOther("a", client.Priority(4))
	id := d.send(Request{Op: "campaign", Name: "a", Value: "preferred", Priority: 5})
	fx.awaitLock("a", 1, 2)
	fx.unlockAsOther(leader)
	checkEqual(fx, "leader", d.wantSuccess(id).Token, fx.holder("a").Token)
}

// yieldToHigherPriority checks that a leader is signaled to stop for a candidate with a higher
// priority, and that it keeps the lock until its work has stopped.
func yieldToHigherPriority(fx *fixture) {
	d := fx.connect(longTTL)
	id := d.send(Request{Op: "lead", Name: "a", Priority: 1, YieldAfterMillis: 1000})
	token := d.next(id, "entered").Token
	candidate := fx.queueAsOther("a", client.Priority(2))
	d.next(id, "yielding")
	d.call(lock("follows any earlier command"))
	checkEqual(fx, "leader while its work continues", fx.holder("a").Token, token)
	d.call(Request{Op: "finish", TargetID: id})
	d.wantSuccess(id)
	checkEqual(fx, "leader after the work has stopped", candidate().Token(), fx.holder("a").Token)
}
