package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// codeEmbargo is the protocol's error code for a restored cluster that grants no locks yet.
const codeEmbargo = 16

// withIdentityHint corrects the hint of an authentication error. The default hint advises passing a
// credential or certificate, which does not help a user who has already passed one.
func (c *cmdContext) withIdentityHint(err error) error {
	var specificHint string
	switch {
	case c.flags.String("credential-file") != "": // takes precedence over a certificate
		specificHint = diagnose.UnknownCredentialHint
	case c.flags.String("cert") != "":
		specificHint = diagnose.UnknownCertificateHint
	default:
		return err
	}
	code, hint := exit.Status(err)
	if !strings.Contains(hint, apitypes.AuthHint) {
		return err
	}
	return &exit.Error{Code: code, Err: err, Hint: strings.Replace(hint, apitypes.AuthHint, specificHint, 1)}
}

// diagnoseError replaces a generic client error with a specific one, and adds advice for a user who
// has not set up a cluster yet.
func (c *cmdContext) diagnoseError(ctx context.Context, err error) error {
	err = c.findCause(ctx, err)
	if c.flags.IsSet("endpoints") {
		return err
	}
	return diagnose.WithDevHint(err)
}

// findCause returns the specific cause of a client error. If no node was available, it probes each
// endpoint.
func (c *cmdContext) findCause(ctx context.Context, err error) error {
	if clientErr, ok := errors.AsType[*client.Error](err); ok && clientErr.Code == codeEmbargo {
		return diagnose.Embargo.Wrap(cmp.Or(clientErr.Name, "this"), nil)
	}
	code, _ := exit.Status(err)
	_, hasCode := errors.AsType[*exit.Error](err)
	unreachable := errors.Is(err, client.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
	if !c.clientCreated || hasCode || code != exit.Unavailable || !unreachable {
		return err
	}
	c.Verbosef("%v", err)
	cfg, tlsErr := c.tlsConfig()
	if tlsErr != nil {
		return err // connect has already reported the invalid TLS settings
	}
	endpoints := c.endpoints()
	errs := make([]error, len(endpoints))
	var wg sync.WaitGroup
	for i, addr := range endpoints {
		wg.Go(func() { errs[i] = c.diagnoseEndpoint(ctx, addr, cfg) })
	}
	wg.Wait()
	return diagnose.JoinEndpointErrors(errs)
}

// heldError reports that a lock was not acquired because it is held.
type heldError string

func (e heldError) Error() string { return string(e) }

// checkStillHeld corrects a heldError, which claims that another client holds the lock. If none of
// the requested locks is held now, checkStillHeld returns the actual obstacle for --try, and
// diagnose.NoLongerHeld for a request that timed out. It returns any other error unchanged.
func checkStillHeld(ctx context.Context, cl *client.Client, req *lockRequest, err error) error {
	if _, held := errors.AsType[heldError](err); !held {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, diagnose.StatusTimeout)
	defer cancel()
	if req.maxWait <= 0 {
		return cmp.Or(findObstacle(ctx, cl, req), err)
	}
	for _, name := range req.names {
		if info, getErr := cl.Get(ctx, name); getErr != nil && !errors.Is(getErr, client.ErrNotFound) || info.Held > 0 {
			return err
		}
	}
	return &exit.Error{
		Code: req.conflictExitCode,
		Err:  fmt.Errorf(diagnose.NoLongerHeld.Format, apitypes.QuoteList(req.names)),
		Hint: diagnose.NoLongerHeld.Remedy,
	}
}

// findObstacle returns an error that describes why req is blocked although no holder conflicts with
// it, for example by a queued request or a lock-delay. It returns nil if a holder conflicts, or if
// the reason is unknown.
func findObstacle(ctx context.Context, cl *client.Client, req *lockRequest) error {
	var obstacle error
	for _, name := range req.names {
		e, err := cl.Explain(ctx, name, req.options...)
		if err != nil || e.Obstacle == client.ObstacleHeld || e.Obstacle == client.ObstacleUnknown {
			return nil //nolint:nilerr // the caller reports its original error
		}
		if obstacle == nil && e.Obstacle != client.ObstacleNone {
			obstacle = &exit.Error{
				Code: req.conflictExitCode,
				Err:  fmt.Errorf("%s not acquired: %s", apitypes.QuoteList(req.names), apitypes.ExplainObstacle(e, "")),
				Hint: "for details, run: lockd why " + quoteArgument(name),
			}
		}
	}
	return obstacle
}

// diagnoseEndpoint returns an error that explains why an endpoint or its cluster is unavailable.
func (c *cmdContext) diagnoseEndpoint(ctx context.Context, addr string, cfg *tls.Config) error {
	cl, err := c.connect()
	if err != nil {
		return &exit.Error{Code: exit.Unavailable, Err: err}
	}
	defer func() { _ = c.disconnect(ctx, cl) }() // no session to end, so ignore errors
	reqCtx, cancel := context.WithTimeout(ctx, diagnose.StatusTimeout)
	defer cancel()
	s, err := cl.Status(reqCtx, addr)
	switch {
	case err != nil:
		return diagnose.ProbeClientPort(ctx, addr, cfg)
	case s.Leader != 0:
		return diagnose.Timeout.Wrap(addr, nil)
	}
	nodes, err := cl.Nodes(reqCtx)
	if err != nil {
		return diagnose.NoLeader.Wrap("", nil)
	}
	var members []diagnose.Member
	for _, n := range queryNodes(ctx, cl, nodes) {
		if n.Role == "leader" {
			return diagnose.Isolated.Wrap(addr, nil)
		}
		members = append(members, diagnose.Member{
			Name:      n.Name,
			Voter:     slices.ContainsFunc(nodes, func(m client.Node) bool { return m.Name == n.Name && m.Voter }),
			Responded: n.Role != "unreachable",
		})
	}
	return diagnose.LeaderlessError(members)
}
