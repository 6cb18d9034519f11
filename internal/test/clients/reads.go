//go:build unix

package clients

import (
	"fmt"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func checkItems(fx *fixture, desc string, got, want []Response) {
	fx.Helper()
	checkEqual(fx, desc+": number of items", len(got), len(want))
	for i := range want {
		checkEqual(fx, fmt.Sprintf("%s: item %d", desc, i), got[i], want[i])
	}
}

func readWaiters(fx *fixture) {
	d := fx.connect(longTTL)
	request := Request{Op: "waiters", Name: "a"}
	checkItems(fx, "waiters of an unused lock", d.items(request), nil)
	d.call(lock("a"))
	fx.queueAsOther("a", client.Value([]byte("low")))
	fx.queueAsOther("a", client.Value([]byte("high")), client.Priority(7))
	checkItems(fx, "waiters", d.items(request), []Response{
		{Identity: "other client", Value: "high", Priority: 7},
		{Identity: "other client", Value: "low"},
	})
}

func listLocks(fx *fixture) {
	d := fx.connect(longTTL)
	// Small pages make the client send several requests.
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if list, ok := m.(*wire.List); ok {
			list.Limit = 10
		}
		return m
	})
	request := Request{Op: "list", Name: "jobs/"}
	fx.lockAsOther("jobs")
	checkItems(fx, "locks with an unused prefix", d.items(request), nil)
	var names []string
	var want []Response
	for i := range locktypes.MaxNames {
		names = append(names, fmt.Sprintf("jobs/%02d", i))
		want = append(want, Response{Name: names[i], Holders: 1})
	}
	d.call(lock(names...))
	fx.queueAsOther(names[11])
	want[11].Waiting = 1
	checkItems(fx, "locks", d.items(request), want)
}
