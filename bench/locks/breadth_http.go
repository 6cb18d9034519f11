package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"uuid"
)

// httpAPI is a client of lockd's HTTP API.
type httpAPI struct{ jsonClient }

// httpLease is the response to an acquire request.
type httpLease struct {
	URL   string
	Token uint64
}

func lockPath(name string) string { return "/v1/locks/" + url.PathEscape(name) }

// acquire requests a lease that outlasts the benchmark.
func (c httpAPI) acquire(ctx context.Context, path string, parameters object) (httpLease, error) {
	body := object{"ttl": fixtureTTL.String()}
	maps.Copy(body, parameters)
	return decode[httpLease](c.call(ctx, http.MethodPost, path, body, http.StatusOK))
}

func (c httpAPI) release(ctx context.Context, lease httpLease, parameters object) error {
	return errorOf(c.call(ctx, http.MethodDelete, lease.URL, parameters, http.StatusNoContent))
}

func (c httpAPI) pair(ctx context.Context, path string, parameters object) error {
	lease, err := c.acquire(ctx, path, parameters)
	if err != nil {
		return err
	}
	return c.release(ctx, lease, nil)
}

// expectText returns a function that returns an error unless its text contains want.
func expectText(want string) func(text []byte, err error) error {
	return func(text []byte, err error) error {
		if err == nil && !bytes.Contains(text, []byte(want)) {
			return fmt.Errorf("%w: want %q in %.500q", errWrongResult, want, text)
		}
		return err
	}
}

// awaitLine reads lines until one contains want.
func awaitLine(lines *bufio.Scanner, want string) error {
	for lines.Scan() {
		if bytes.Contains(lines.Bytes(), []byte(want)) {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("await %q: %w", want, io.ErrUnexpectedEOF), lines.Err())
}

// The JSON of two events of a watch.
const (
	currentEvent  = `"event":"current"`
	releasedEvent = `"released"`
)

func httpActions(ctx context.Context, j job) (actions, error) {
	c := httpAPI{newJSONClient(j.Fixture.HTTP)}
	all := c.readActions(ctx, j.Fixture)
	maps.Copy(all, c.lockActions(ctx))
	return all, nil
}

func (c httpAPI) lockActions(ctx context.Context) actions {
	refuse := func(name string, parameters object, want string) func(*lane) error {
		return func(*lane) error {
			return expectText(want)(c.call(ctx, http.MethodPost, lockPath(name), parameters, http.StatusConflict))
		}
	}
	update := func(method string, parameters object, status int) func(*lane) error {
		return func(l *lane) error {
			return withState(l, func() (httpLease, error) { return c.acquire(ctx, lockPath(l.name), nil) },
				func(lease httpLease) error { return errorOf(c.call(ctx, method, lease.URL, parameters, status)) })
		}
	}
	pairOnNewLock := func(acquire, release object) func(*lane) error {
		return func(l *lane) error {
			lease, err := c.acquire(ctx, lockPath(l.newName()), acquire)
			if err != nil {
				return err
			}
			return c.release(ctx, lease, release)
		}
	}
	slots := object{"slots": semaphoreSlots}
	return actions{
		keepOperation:  func(l *lane) error { return errorOf(c.acquire(ctx, lockPath(l.newName()), nil)) },
		pairOperation:  func(l *lane) error { return c.pair(ctx, lockPath(l.name), nil) },
		"lease-id":     func(l *lane) error { return c.pair(ctx, lockPath(l.name), object{"id": uuid.NewV4()}) },
		"handover":     func(l *lane) error { return c.pair(ctx, lockPath(l.name), object{"wait": "1m"}) },
		"shared":       func(*lane) error { return c.pair(ctx, lockPath(readersLock), object{"shared": true}) },
		"semaphore":    func(*lane) error { return c.pair(ctx, lockPath(semaphoreLock), slots) },
		"several":      func(l *lane) error { return c.pair(ctx, "/v1/locks", object{"names": l.names()}) },
		"pool-item":    func(*lane) error { return c.pair(ctx, "/v1/pools/"+itemPool+"/acquire", nil) },
		"refused":      refuse(busyLock, nil, "why"),
		"wait-timeout": refuse(busyLock, object{"wait": "1ms"}, "why"),
		"priority":     refuse(busyLock, object{"wait": "1ms", "priority": 1}, "why"),
		"job-skipped":  refuse(jobsPrefix+"0", object{"every": jobSchedule}, "skipped"),
		"lease-renew":  update(http.MethodPut, object{"ttl": fixtureTTL.String()}, http.StatusOK),
		"lease-value":  update(http.MethodPatch, object{"value": laneValue}, http.StatusNoContent),
		"job-run":      pairOnNewLock(object{"every": jobSchedule}, object{"exit_code": 0}),
		"lease-delay":  pairOnNewLock(nil, object{"after": shortDelay.String()}),
		"break": func(l *lane) error {
			lease, err := c.acquire(ctx, lockPath(l.name), nil)
			if err != nil {
				return err
			}
			parameters := object{"token": lease.Token, "now": true, "reason": "benchmark"}
			text, err := c.call(ctx, http.MethodPost, lockPath(l.name)+"/break", parameters, http.StatusOK)
			return expectText("removed")(text, err)
		},
		"pool-set": func(l *lane) error {
			path := "/v1/pools/" + url.PathEscape(l.name)
			return errors.Join(
				errorOf(c.call(ctx, http.MethodPut, path, object{"count": 8}, http.StatusNoContent)),
				errorOf(c.call(ctx, http.MethodDelete, path, nil, http.StatusNoContent)))
		},
	}
}

func (c httpAPI) readActions(ctx context.Context, f fixture) actions {
	get := func(path, want string) func(*lane) error {
		return func(*lane) error { return expectText(want)(c.call(ctx, http.MethodGet, path, nil, http.StatusOK)) }
	}
	watch := func(ctx context.Context, name string) (*bufio.Scanner, error) {
		events, err := c.open(ctx, http.MethodGet, "/v1/watch?current&name="+name, nil, http.StatusOK)
		if err != nil {
			return nil, err
		}
		lines := bufio.NewScanner(events) // the end of ctx closes the stream
		return lines, awaitLine(lines, currentEvent)
	}
	return actions{
		"history":        get(lockPath(pastLock)+"/history", "failed"),
		"history-prefix": get("/v1/history?prefix="+listedPrefix, listedPrefix),
		"get":            get(lockPath(busyLock), fmt.Sprint(f.Token)),
		"list":           get("/v1/locks?limit=1000&prefix="+listedPrefix, fmt.Sprint(listedPrefix, f.Crowd-1)),
		"sessions":       get("/v1/sessions?limit=1000", f.Session),
		"session":        get("/v1/sessions/"+f.Session, "holds"),
		"top":            get("/v1/top", busyLock),
		"status":         get("/v1/cluster", "leader"),
		"timeline":       get("/v1/timeline?name="+busyLock, "minutes"),
		"metrics":        get("/metrics", "lockd_raft_commit_index"),
		"pool-status":    get("/v1/pools/"+itemPool, "held"),
		"job-status":     get("/v1/jobs?prefix="+jobsPrefix, fmt.Sprint(jobsPrefix, f.Crowd-1)),
		"check-token": func(*lane) error {
			tokens := object{"tokens": []object{{"name": busyLock, "token": f.Token}}}
			return expectText(`"valid"`)(c.call(ctx, http.MethodPost, "/v1/tokens:check", tokens, http.StatusOK))
		},
		"watch-open": func(*lane) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return errorOf(watch(ctx, busyLock))
		},
		"watch-event": func(l *lane) error {
			return withState(l, func() (*bufio.Scanner, error) { return watch(ctx, l.name) },
				func(lines *bufio.Scanner) error {
					if err := c.pair(ctx, lockPath(l.name), nil); err != nil {
						return err
					}
					return awaitLine(lines, releasedEvent)
				})
		},
	}
}
