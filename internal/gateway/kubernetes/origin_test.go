package kubernetes_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/kubernetes"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// onHost returns a user of a new handler on its own host. All such hosts have the same name.
func (u user) onHost(id string) user {
	u.handler, u.address = kubernetes.NewHandler(u.gateway, kubernetes.Options{HostID: id}), "127.0.0.1:1000"
	return u
}

func TestHostOfTheSameNameCannotRelease(t *testing.T) {
	inCluster(t, func(_ *testing.T, _ *testcluster.Cluster, u user) {
		release := u.onHost("east").create(newLease("a", 15)).with("", 1)
		u.onHost("west").expect(403, "Forbidden", "PUT", leasePath, release.String())
		u.onHost("east").update(release)

		// The default ID survives a restart of the gateway.
		release = u.onHost("").create(newLease("a", 15)).with("", 1)
		u.onHost("").update(release)
	})
}

func TestRecordsWithoutHostIDKeepWorking(t *testing.T) {
	hostname, err := os.Hostname()
	must(t, err)
	// The record has the format of 0.3.0 and the maximum size.
	record := fmt.Sprintf(`{"spec":{"holderIdentity":"a","leaseDurationSeconds":15,`+
		`"acquireTime":"2000-01-01T00:00:00.000000Z","renewTime":"2000-01-01T00:00:00.000000Z","leaseTransitions":0},`+
		`"annotations":{"a":"#"},"created":"2000-01-01T00:00:00Z","revision":1,"host":%q}`, hostname)
	record = strings.Replace(record, "#", strings.Repeat("x", gateway.MaxValueLen-len(record)+1), 1)
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		u = u.onHost("east")
		caller := &gateway.Caller{Protocol: gateway.Kubernetes}
		store := func() object {
			must(t, u.gateway.Do(t.Context(), caller, func(tx *gateway.Txn) error {
				return tx.Put(lockName, []byte(record), time.Minute)
			}))
			return u.get()
		}
		u.update(store().with("", 1))
		u.update(u.update(store()).with("", 1))
	})
}
