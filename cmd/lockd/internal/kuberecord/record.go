package kuberecord

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The record's state is stateCreated, or claimPrefix and the ID of a data directory. Any other
// state, as in a ConfigMap that an operator has created, also prevents the creation.
const (
	stateCreated = "created"
	claimPrefix  = "claimed by "
)

// maxClockSkew is how much older than the permit an object of the same installation can appear,
// because timestamps have whole seconds and can come from different API servers.
const maxClockSkew = 2 * time.Second

// maxNodes is the maximum of the chart's replicas value.
const maxNodes = 7

// A Record is the bootstrap record of one StatefulSet.
type Record struct {
	api  API
	name string
}

// New returns the record of the named StatefulSet. It sends no request.
func New(api API, statefulSet string) *Record { return &Record{api: api, name: statefulSet} }

func (r *Record) recordName() string { return r.name + "-created" }

// Check implements lockd.BootstrapRecord. If the installation may have had a cluster, Check also
// seals the record, so that a later installation creates none either.
func (r *Record) Check(ctx context.Context) (nodes int, err error) {
	err = r.api.withClient(func(c *client) (err error) {
		nodes, err = r.check(ctx, c)
		return err
	})
	return nodes, err
}

func (r *Record) check(ctx context.Context, c *client) (nodes int, err error) {
	record, err := c.get(ctx, configMaps, r.recordName())
	switch {
	case errors.Is(err, errNotFound):
	case err != nil:
		return 0, err
	case !strings.HasPrefix(record.Data["state"], claimPrefix):
		return 0, fmt.Errorf("the ConfigMap %s records an earlier cluster", r.recordName())
	}
	permitName := r.name + "-bootstrap"
	permit, err := c.get(ctx, configMaps, permitName)
	if errors.Is(err, errNotFound) {
		return 0, errors.Join(fmt.Errorf("the ConfigMap %s does not exist", permitName), r.Seal(ctx))
	}
	if err != nil {
		return 0, err
	}
	// The manual's procedures recreate either object, but never both.
	for _, kind := range []resource{statefulSets, services} {
		installed, err := c.get(ctx, kind, r.name)
		if err != nil {
			return 0, err
		}
		if permit.Metadata.Created.Sub(installed.Metadata.Created) > maxClockSkew {
			return 0, errors.Join(fmt.Errorf("the installation is older than the ConfigMap %s", permitName),
				r.Seal(ctx))
		}
	}
	nodes, err = strconv.Atoi(permit.Data["nodes"])
	if err != nil || nodes < 1 || nodes > maxNodes {
		return 0, fmt.Errorf("invalid number of nodes %q in the ConfigMap %s", permit.Data["nodes"], permitName)
	}
	return nodes, nil
}

// Claim implements lockd.BootstrapRecord.
func (r *Record) Claim(ctx context.Context, id string) error {
	err := r.api.withClient(func(c *client) error {
		if _, err := r.check(ctx, c); err != nil {
			return err
		}
		return c.apply(ctx, configMaps, r.recordName(), r.newRecord(claimPrefix+id), "fieldManager=lockd-"+id)
	})
	if errors.Is(err, errConflict) {
		return fmt.Errorf("the ConfigMap %s was claimed with another volume", r.recordName())
	}
	return err
}

// Seal implements lockd.BootstrapRecord. The ConfigMap becomes immutable, so the pods' permissions
// do not suffice to change its state again.
func (r *Record) Seal(ctx context.Context) error {
	record := r.newRecord(stateCreated)
	record.Immutable = true
	return r.api.withClient(func(c *client) error {
		return c.apply(ctx, configMaps, r.recordName(), record, "fieldManager=lockd&force=true")
	})
}

// newRecord returns the ConfigMap that records state. It has no labels, because GitOps tools would
// prune an object with the release's labels.
func (r *Record) newRecord(state string) object {
	return object{
		APIVersion: "v1", Kind: "ConfigMap", Metadata: metadata{Name: r.recordName()},
		Data: map[string]string{"state": state},
	}
}
