package main

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"path"
	"time"

	"github.com/redis/go-redis/v9"
)

// The scripts with which Redis lock libraries release and renew their locks.
var (
	releaseScript = redis.NewScript(`if redis.call("GET", KEYS[1]) ~= ARGV[1] then return 0 end
		return redis.call("DEL", unpack(KEYS))`)
	renewScript = redis.NewScript(`if redis.call("GET", KEYS[1]) ~= ARGV[1] then return 0 end
		return redis.call("PEXPIRE", KEYS[1], ARGV[2])`)
)

func redisActions(ctx context.Context, j job) (actions, error) {
	c := redis.NewClient(&redis.Options{Addr: j.Endpoints[0], PoolSize: sharedGoroutines})
	acquire := func(name string) (string, error) {
		value := rand.Text()
		ok, err := c.SetNX(ctx, name, value, fixtureTTL).Result()
		return value, expect(err, ok)
	}
	expectReply := func(cmd *redis.Cmd, want int) error {
		n, err := cmd.Int()
		return expect(err, n == want)
	}
	pair := func(release func(name, value string) error) func(*lane) error {
		return func(l *lane) error {
			value, err := acquire(l.name)
			return errors.Join(err, release(l.name, value))
		}
	}
	whileHeld := func(use func(name, value string) error) func(*lane) error {
		return func(l *lane) error {
			return withState(l, func() (string, error) { return acquire(l.name) },
				func(value string) error { return use(l.name, value) })
		}
	}
	return actions{
		keepOperation: func(l *lane) error { return errorOf(acquire(l.newName())) },
		"refused":     func(*lane) error { return expectError(errorOf(acquire(busyLock)), errWrongResult) },
		pairOperation: pair(func(name, value string) error {
			return expectReply(releaseScript.Run(ctx, c, []string{name}, value), 1)
		}),
		"commands": pair(func(name, value string) error {
			return expectReply(c.Do(ctx, "DELEX", name, "IFEQ", value), 1)
		}),
		"transaction": pair(func(name, value string) error {
			return c.Watch(ctx, func(tx *redis.Tx) error {
				err := expectText(value)(tx.Get(ctx, name).Bytes())
				return errors.Join(err,
					errorOf(tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Del(ctx, name).Err() })))
			}, name)
		}),
		"several": func(l *lane) error {
			names, value := l.names(), rand.Text()
			ok, err := c.MSetNX(ctx, names[0], value, names[1], value, names[2], value, names[3], value).Result()
			return errors.Join(expect(err, ok), expectReply(releaseScript.Run(ctx, c, names, value), len(names)))
		},
		"lease-renew": whileHeld(func(name, value string) error {
			return expectReply(renewScript.Run(ctx, c, []string{name}, value, fixtureTTL.Milliseconds()), 1)
		}),
		"get": whileHeld(func(name, value string) error { return expectText(value)(c.Get(ctx, name).Bytes()) }),
		"ttl": whileHeld(func(name, _ string) error {
			left, err := c.PTTL(ctx, name).Result()
			return expect(err, left > 0)
		}),
		"check-token": whileHeld(func(name, value string) error {
			return errorOf(c.Do(ctx, "LOCKD.TOKEN", name, value).Uint64())
		}),
	}, nil
}

// leasesPath is the collection of the Kubernetes Leases whose locks start with "bench/".
const leasesPath = "/apis/coordination.k8s.io/v1/namespaces/bench/leases"

func kubernetesActions(ctx context.Context, j job) (actions, error) {
	type stored struct {
		Metadata struct{ ResourceVersion string }
	}
	c := newJSONClient(j.Fixture.HTTP)
	patcher := c
	patcher.contentType = "application/merge-patch+json"
	leasePath := func(name string) string { return leasesPath + "/" + path.Base(name) }
	lease := func(name, holder, version string) object {
		return object{
			"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
			"metadata": object{"name": path.Base(name), "resourceVersion": version},
			"spec": object{
				"holderIdentity": holder, "leaseDurationSeconds": int(fixtureTTL.Seconds()),
				"renewTime": time.Now().UTC().Format("2006-01-02T15:04:05.000000Z"),
			},
		}
	}
	const holder = "replica"
	create := func(name string, status int) (stored, error) {
		return decode[stored](c.call(ctx, http.MethodPost, leasesPath, lease(name, holder, ""), status))
	}
	withLease := func(l *lane, use func(stored) error) error {
		return withState(l, func() (stored, error) { return create(l.name, http.StatusCreated) }, use)
	}
	// update creates the lane's Lease if necessary, and replaces its holder.
	update := func(l *lane, holder string) error {
		return withLease(l, func(s stored) (err error) {
			next := lease(l.name, holder, s.Metadata.ResourceVersion)
			l.state, err = decode[stored](c.call(ctx, http.MethodPut, leasePath(l.name), next, http.StatusOK))
			return err
		})
	}
	return actions{
		keepOperation: func(l *lane) error { return errorOf(create(l.newName(), http.StatusCreated)) },
		"refused":     func(*lane) error { return errorOf(create(busyLock, http.StatusConflict)) },
		"lease-renew": func(l *lane) error { return update(l, holder) },
		pairOperation: func(l *lane) error {
			l.state = nil
			return update(l, "")
		},
		"get": func(*lane) error {
			return expectText("lockd:")(c.call(ctx, http.MethodGet, leasePath(busyLock), nil, http.StatusOK))
		},
		"lease-value": func(l *lane) error {
			return withLease(l, func(stored) error {
				patch := object{"metadata": object{"annotations": object{"address": laneValue}}}
				text, err := patcher.call(ctx, http.MethodPatch, leasePath(l.name), patch, http.StatusOK)
				return expectText(laneValue)(text, err)
			})
		},
	}, nil
}
