package kubernetes_test

import (
	"net"
	"net/http"
	"testing"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// A closedConn is a connection whose close has arrived, but has not been read.
type closedConn struct{ net.Conn }

func (closedConn) Poll() (readable, closed bool) { return true, true }

func TestCloseCancelsAReleaseBeforeTheServerDetectsIt(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		lease := u.create(newLease("a", 60))
		departed := u
		departed.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			u.handler.ServeHTTP(w, r.WithContext(gateway.WithConn(r.Context(), closedConn{})))
		})
		if w := departed.send("PUT", leasePath, lease.with("", 1).String()); w.Code == http.StatusOK {
			t.Errorf("release succeeded: %s", w.Body)
		}
		u.update(lease)
	})
}
