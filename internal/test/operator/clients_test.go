//go:build unix

package operator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/certs"
)

const (
	// permanentLock is leased at the start and never released, so every backup contains it.
	permanentLock  = "anchor"
	workerLock     = "job" // The lock for which the workers compete.
	sessionTTL     = 4 * time.Second
	workerLifetime = 3 * sessionTTL // The time after which a worker creates a new client.
	leaseTTL       = 24 * time.Hour
	probeTimeout   = time.Second
	// serveTimeout is long enough for an election and for the period after a restore in which no
	// locks are granted.
	serveTimeout = 20 * time.Second
)

// clients is the state that all clients share. It is safe for concurrent use.
type clients struct {
	mu         sync.Mutex    // Guards the fields below.
	endpoints  []string      // The endpoints that new clients are configured with.
	tlsFiles   certs.Options // It is zero while clients use plaintext.
	maxToken   uint64        // The highest token that was acknowledged.
	holder     *client.Lock  // The latest grant of workerLock.
	leaseCount int           // The number of lease names that were used.
}

func (c *clients) highestToken() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.maxToken
}

// publishEndpoints updates the endpoints for new clients. A decommissioned machine stays in the
// list as long as it is running.
func (h *harness) publishEndpoints() {
	var list []string
	for _, m := range h.machines {
		if !m.decommissioned || m.node != nil {
			list = append(list, m.endpoint())
		}
	}
	h.clients.mu.Lock()
	defer h.clients.mu.Unlock()
	h.clients.endpoints = list
}

// withClient runs f with a new client. If onlyEndpoint is not empty, the client can reach no
// other endpoint.
func (h *harness) withClient(
	onlyEndpoint string,
	timeout time.Duration,
	f func(context.Context, *client.Client) error,
) error {
	h.clients.mu.Lock()
	files := h.clients.tlsFiles
	h.clients.mu.Unlock()
	return h.runClient(h.clientConfig(onlyEndpoint, files), timeout, f)
}

func (h *harness) clientConfig(onlyEndpoint string, files certs.Options) client.Config {
	config := client.Config{
		TTL: sessionTTL, Identity: "app", Logger: slog.New(slog.DiscardHandler),
		CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key,
	}
	h.clients.mu.Lock()
	config.Endpoints = h.clients.endpoints
	h.clients.mu.Unlock()
	if onlyEndpoint != "" {
		config.Endpoints = []string{onlyEndpoint}
	}
	config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if onlyEndpoint != "" && address != onlyEndpoint {
			return nil, syscall.ECONNREFUSED
		}
		return h.net.Host("app").Dial(ctx, address)
	}
	return config
}

func (h *harness) runClient(
	config client.Config,
	timeout time.Duration,
	f func(context.Context, *client.Client) error,
) error {
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(h.t.Context(), probeTimeout/10)
		defer cancel()
		_ = c.Close(ctx) // Close fails if the node is unavailable. The session then expires.
	}()
	ctx, cancel := context.WithTimeout(h.t.Context(), timeout)
	defer cancel()
	return f(ctx, c)
}

// checkToken records a grant and checks that its token is above prevToken, which is the highest
// token that was acknowledged before the request was sent.
func (h *harness) checkToken(name string, token, prevToken uint64) {
	if token <= prevToken {
		h.fail("token decreased", "%s was granted with token %d after token %d", name, token, prevToken)
	}
	h.clients.mu.Lock()
	defer h.clients.mu.Unlock()
	h.clients.maxToken = max(h.clients.maxToken, token)
}

// mustServe runs f with a new client, and aborts the run if f fails.
func (h *harness) mustServe(action string, f func(context.Context, *client.Client) error) {
	var err error
	h.await(func() { err = h.withClient("", serveTimeout, f) })
	if err != nil {
		h.abort("unavailable", "cannot %s for %v with a healthy majority: %v", action, serveTimeout, err)
	}
}

func (h *harness) acquirePermanentLock() {
	h.mustServe("acquire the first lease", func(ctx context.Context, c *client.Client) error {
		_, err := c.AcquireLease(ctx, permanentLock, leaseTTL)
		return err
	})
	h.ackedLeases = append(h.ackedLeases, permanentLock)
}

// acquireNewLease acquires a lease on a name that has not been used before, and returns that name.
func (h *harness) acquireNewLease(ctx context.Context, c *client.Client) (string, error) {
	h.clients.mu.Lock()
	h.clients.leaseCount++
	name, prevToken := fmt.Sprint("lease/", h.clients.leaseCount), h.clients.maxToken
	h.clients.mu.Unlock()
	lease, err := c.AcquireLease(ctx, name, leaseTTL)
	if err != nil {
		return "", err
	}
	h.checkToken(name, lease.Token(), prevToken)
	return name, nil
}

// check verifies that no endpoint grants a held lock, and that the cluster serves requests.
func (h *harness) check() {
	h.publishEndpoints()
	h.probeEndpoints()
	var name string
	h.mustServe("acquire a lease", func(ctx context.Context, c *client.Client) (err error) {
		name, err = h.acquireNewLease(ctx, c)
		return err
	})
	h.ackedLeases = append(h.ackedLeases, name)
}

// checkLeases verifies that the cluster contains every lease in h.ackedLeases.
func (h *harness) checkLeases() {
	held := map[string]bool{}
	h.mustServe("list the locks", func(ctx context.Context, c *client.Client) error {
		for lock, err := range c.List(ctx, "") {
			if err != nil {
				return err
			}
			held[lock.Name] = true
		}
		return nil
	})
	missing := slices.DeleteFunc(slices.Clone(h.ackedLeases), func(name string) bool { return held[name] })
	if len(missing) > 0 {
		h.fail("leases lost", "the cluster lacks %v", missing)
	}
}

// probeEndpoints requests the latest acknowledged lease and a new lease through each running node.
// If h.settled is true, every member must respond.
func (h *harness) probeEndpoints() {
	machines := h.running()
	names, errs := make([]string, len(machines)), make([]error, len(machines))
	timeout, held := probeTimeout, permanentLock
	if len(h.ackedLeases) > 0 {
		held = h.ackedLeases[len(h.ackedLeases)-1]
	}
	if h.settled {
		timeout *= 5
	}
	h.await(func() {
		var probes sync.WaitGroup
		for i, m := range machines {
			probes.Go(func() { names[i], errs[i] = h.probe(m.endpoint(), held, timeout) })
		}
		probes.Wait()
	})
	for i, m := range machines {
		if errs[i] == nil {
			h.ackedLeases = append(h.ackedLeases, names[i])
		} else if h.settled && !m.decommissioned {
			h.fail("unavailable", "%s does not serve requests: %v", m, errs[i])
		}
	}
}

func (h *harness) probe(endpoint, held string, timeout time.Duration) (name string, err error) {
	err = h.withClient(endpoint, timeout, func(ctx context.Context, c *client.Client) error {
		lease, err := c.TryLease(ctx, held, leaseTTL)
		if err == nil {
			h.fail("conflicting grant", "%s granted the held lease %s again, with token %d",
				endpoint, held, lease.Token())
		} else if !errors.Is(err, client.ErrNotAcquired) {
			return err
		}
		name, err = h.acquireNewLease(ctx, c)
		return err
	})
	return name, err
}

// startWorkers starts two clients that compete for a lock during all procedures.
func (h *harness) startWorkers() (stop func()) {
	running, cancel := context.WithCancel(h.t.Context())
	var workers sync.WaitGroup
	for range 2 {
		workers.Go(func() {
			for running.Err() == nil {
				_ = h.withClient("", workerLifetime, h.work) // Errors are expected during outages.
				sleepContext(running, time.Second)
			}
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// work acquires workerLock and holds it until ctx ends or the lock is lost.
func (h *harness) work(ctx context.Context, c *client.Client) error {
	prevToken := h.clients.highestToken()
	lock, err := c.Lock(ctx, workerLock)
	if err != nil {
		return err
	}
	h.clients.mu.Lock()
	previous := h.clients.holder
	h.clients.holder = lock
	h.clients.mu.Unlock()
	if previous != nil {
		prevToken = max(prevToken, previous.Token())
		if previous.Err() == nil && lock.Err() == nil {
			h.fail("conflicting grant", "tokens %d and %d hold the same lock", previous.Token(), lock.Token())
		}
	}
	h.checkToken(workerLock, lock.Token(), prevToken)
	select {
	case <-ctx.Done():
	case <-lock.Context().Done():
	}
	return nil
}

func sleepContext(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
