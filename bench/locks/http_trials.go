package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

var httpTrials = []trial{httpTrial(1), httpTrial(64)}

// httpTrial returns a trial in which clients send their pairs to the leader's HTTP API.
func httpTrial(clients int) trial {
	name := fmt.Sprint("http", clients)
	run := func(ctx context.Context, c *cluster, _ scale, j job) (metrics, error) {
		leader, err := c.waitLeader(ctx)
		if err != nil {
			return nil, err
		}
		j.Endpoints, j.OverHTTP = []string{c.system.pprof(leader)}, true
		j.Clients = clients
		m, err := measurePairs(ctx, j)
		return metrics{name + "-rate": m["rate"], name + "-cpu": m["cpu"]}, err
	}
	return trial{name: name, run: run, onlySystems: []string{lockd.name, lockdOtherBuild.name, etcd.name}}
}

func httpComparisons() []comparison {
	one := compareRate("HTTP, 1 client", "http1", "http1-rate", etcd)
	many := compareRate("HTTP, 64 clients", "http64", "http64-rate", etcd)
	one.label, many.label = "etcd, JSON", "etcd, JSON"
	return []comparison{one, many}
}

// httpSession is a session for the workload "pairs". It is a function that acquires a lock and
// returns the function that releases it. The locks outlast the trial, so they need no renewal.
type httpSession func(ctx context.Context, name string) (func(context.Context) error, error)

func (s httpSession) lock(ctx context.Context, name string, _ []byte) (func(context.Context) error, error) {
	return s(ctx, name)
}

func (httpSession) isFree(context.Context, string) (bool, error) { return false, errors.ErrUnsupported }
func (httpSession) Alive() bool                                  { return true }
func (httpSession) Close(context.Context) error                  { return nil }

func connectLockdHTTP(_ context.Context, endpoints []string, _ time.Duration) (session, error) {
	c := httpAPI{newJSONClient(endpoints[0])}
	return httpSession(func(ctx context.Context, name string) (func(context.Context) error, error) {
		lease, err := c.acquire(ctx, lockPath(name), nil)
		return func(ctx context.Context) error { return c.release(ctx, lease, nil) }, err
	}), nil
}

// connectEtcdJSON obtains one lease for all locks of the session. Without one, etcd would grant a
// lease for each lock.
func connectEtcdJSON(ctx context.Context, endpoints []string, _ time.Duration) (session, error) {
	c := newJSONClient(endpoints[0])
	post := func(ctx context.Context, path string, body object) (struct{ ID, Key string }, error) {
		return decode[struct{ ID, Key string }](c.call(ctx, http.MethodPost, path, body, http.StatusOK))
	}
	lease, err := post(ctx, "/v3/lease/grant", object{"TTL": fixtureTTL.Seconds()})
	return httpSession(func(ctx context.Context, name string) (func(context.Context) error, error) {
		lock, err := post(ctx, "/v3/lock/lock", object{"name": []byte(name), "lease": lease.ID})
		return func(ctx context.Context) error {
			return errorOf(c.call(ctx, http.MethodPost, "/v3/lock/unlock", object{"key": lock.Key}, http.StatusOK))
		}, expect(err, lock.Key != "")
	}), expect(err, lease.ID != "")
}
