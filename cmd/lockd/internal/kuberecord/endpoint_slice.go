package kuberecord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
)

// sliceSuffix turns the name of a Service into that of its EndpointSlice. Kubernetes generates only
// suffixes without vowels, so the names cannot collide.
const sliceSuffix = "-lockd"

// tokenAnnotation has the leader's fencing token, or 0. It makes every new leadership change the
// resource version, even if the address stays the same.
const tokenAnnotation = "lockd/token"

// serviceLabel has the name of the Service to which an EndpointSlice belongs.
const serviceLabel = "kubernetes.io/service-name"

// maxRouteAttempts limits the rounds of one Sync. A round repeats after a concurrent write.
const maxRouteAttempts = 5

// ErrUnroutable means that the Service cannot use the leader's value. The EndpointSlice is empty.
var ErrUnroutable = errors.New("the Service has no endpoint")

// errUnsuitable means that a Service cannot follow a leader.
var errUnsuitable = errors.New("cannot follow a leader")

// IsMisconfigured reports whether an error of [Route.Sync] persists until an operator changes the
// pod, its permissions or the Service.
func IsMisconfigured(err error) bool {
	return isRejected(err) || slices.ContainsFunc([]error{errNoAddress, errNoCredentials, errNotFound, errUnsuitable},
		func(cause error) bool { return errors.Is(err, cause) })
}

// A Leader is the leader of an election. The zero value means that there is none.
type Leader struct {
	Token uint64
	Value string // IP or IP:port
}

// A Route directs a Service without a selector to the leader of an election.
type Route struct {
	api     API
	service string
}

// NewRoute returns the route of the named Service in the namespace of api. It sends no request.
func NewRoute(api API, service string) (*Route, error) {
	if !regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`).MatchString(service) {
		return nil, fmt.Errorf("invalid Service name %q (use the name of a Service in the pod's namespace)", service)
	}
	return &Route{api: api, service: service}, nil
}

// Sync makes the current leader the Service's only endpoint. readLeader must be a linearizable
// read. If it fails, the endpoint stays unchanged.
//
// Any number of processes can call Sync concurrently. Each reads the EndpointSlice, then the
// leader, and writes only if the resource version is unchanged. Every write is therefore based on a
// later read than the write that it replaces. A comparison of tokens would not suffice, because
// neither the end of a leadership nor a new value has a token of its own.
func (r *Route) Sync(ctx context.Context, readLeader func(context.Context) (Leader, error)) error {
	return r.api.withClient(func(c *client) (err error) {
		for range maxRouteAttempts {
			if err = r.sync(ctx, c, readLeader); !errors.Is(err, errConflict) {
				break
			}
		}
		if err != nil {
			return err
		}
		return r.checkOtherSlices(ctx, c)
	})
}

// recreateAdvice is the remedy for a Service that has or had a selector. Kubernetes keeps the
// endpoints of a removed selector, and never updates them.
const recreateAdvice = "delete the Service, and create it again without spec.selector"

// checkOtherSlices returns an error if another EndpointSlice adds endpoints to the Service.
func (r *Route) checkOtherSlices(ctx context.Context, c *client) error {
	var list struct {
		Items []endpointSlice `json:"items"`
	}
	text, err := c.send(ctx, http.MethodGet, endpointSlices, "?labelSelector="+serviceLabel+"%3D"+r.service, nil)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		return fmt.Errorf("endpointslices cannot be listed from the Kubernetes API: %w", err)
	}
	for _, other := range list.Items {
		if other.Metadata.Name != r.service+sliceSuffix && len(other.Endpoints) > 0 {
			return fmt.Errorf("the Service %s %w, because the EndpointSlice %s has other endpoints: %s",
				r.service, errUnsuitable, other.Metadata.Name, recreateAdvice)
		}
	}
	return nil
}

func (r *Route) sync(ctx context.Context, c *client, readLeader func(context.Context) (Leader, error)) error {
	var s service
	if err := c.read(ctx, services, r.service, &s); err != nil {
		return err
	}
	slice, err := s.newSlice()
	if err != nil {
		return err
	}
	name := slice.Metadata.Name
	current, err := c.get(ctx, endpointSlices, name)
	if errors.Is(err, errNotFound) {
		// A creation has no resource version as a precondition. It therefore omits the endpoints,
		// and has its own field manager, so that it keeps those of a concurrent writer.
		if err := c.apply(ctx, endpointSlices, name, slice, "fieldManager=lockd-create&force=true"); err != nil {
			return err
		}
		current, err = c.get(ctx, endpointSlices, name)
	}
	if err != nil {
		return err
	}
	leader, err := readLeader(ctx)
	if err != nil {
		return err
	}
	slice.Metadata.UID, slice.Metadata.Version = current.Metadata.UID, current.Metadata.Version
	slice.Metadata.Annotations = map[string]string{tokenAnnotation: strconv.FormatUint(leader.Token, 10)}
	// An unchanged slice is written too, so that a missing permission shows before a takeover.
	write := func(endpoints []endpoint, ports []port) error {
		slice.Endpoints, slice.Ports = endpoints, ports
		return c.apply(ctx, endpointSlices, name, slice, "fieldManager=lockd&force=true")
	}
	if leader.Token == 0 {
		return write([]endpoint{}, []port{})
	}
	endpoints, ports, cause := s.resolve(leader.Value)
	if cause == nil {
		// The API server rejects some addresses, such as loopback, and so can an admission policy.
		if cause = write(endpoints, ports); !isRejected(cause) {
			return cause
		}
	}
	if err := write([]endpoint{}, []port{}); err != nil {
		return err
	}
	return fmt.Errorf("%w, because the leader's value %q is unusable: %s", ErrUnroutable, leader.Value, cause.Error())
}

type service struct {
	Metadata metadata `json:"metadata"`
	Spec     struct {
		Selector   map[string]string `json:"selector"`
		IPFamilies []string          `json:"ipFamilies"`
		Ports      []servicePort     `json:"ports"`
	} `json:"spec"`
}

type servicePort struct {
	port
	Target any `json:"targetPort"` // a number, or the name of a container's port
}

type port struct {
	Name        string `json:"name"`
	Protocol    string `json:"protocol"`
	AppProtocol string `json:"appProtocol,omitempty"`
	Number      uint16 `json:"port"`
}

type endpointSlice struct {
	APIVersion  string     `json:"apiVersion"`
	Kind        string     `json:"kind"`
	Metadata    metadata   `json:"metadata"`
	AddressType string     `json:"addressType"`
	Endpoints   []endpoint `json:"endpoints,omitzero"` // nil leaves the field to its current manager
	Ports       []port     `json:"ports,omitzero"`
}

type endpoint struct {
	Addresses  []string        `json:"addresses"`
	Conditions map[string]bool `json:"conditions"`
}

// newSlice returns the Service's EndpointSlice without endpoints. The address type of a slice is
// immutable, so it is the Service's primary IP family, and not that of a leader.
func (s *service) newSlice() (endpointSlice, error) {
	name := s.Metadata.Name
	switch {
	case len(s.Spec.Selector) > 0:
		return endpointSlice{}, fmt.Errorf("the Service %s %w, because its selector matches standbys: %s",
			name, errUnsuitable, recreateAdvice)
	case len(s.Spec.IPFamilies) == 0:
		return endpointSlice{}, fmt.Errorf("the Service %s %w: the type ExternalName has no endpoints",
			name, errUnsuitable)
	}
	return endpointSlice{
		APIVersion: "discovery.k8s.io/v1", Kind: "EndpointSlice", AddressType: s.Spec.IPFamilies[0],
		Metadata: metadata{
			Name: name + sliceSuffix,
			Labels: map[string]string{
				serviceLabel: name, "endpointslice.kubernetes.io/managed-by": "lockd",
			},
			Owners: []owner{{APIVersion: "v1", Kind: "Service", Name: name, UID: s.Metadata.UID}},
		},
	}, nil
}

// resolve returns the endpoint and the ports for a leader's value. A port in the value replaces the
// target port of a Service that has one port.
func (s *service) resolve(value string) ([]endpoint, []port, error) {
	ip, err := netip.ParseAddr(value)
	address := netip.AddrPortFrom(ip, 0)
	if err != nil {
		if address, err = netip.ParseAddrPort(value); err != nil || address.Port() == 0 {
			return nil, nil, errors.New("it is not IP or IP:port; campaign with the pod's IP address as the value")
		}
	}
	ip = address.Addr().Unmap()
	if family := s.Spec.IPFamilies[0]; ip.Is4() != (family == "IPv4") {
		return nil, nil, fmt.Errorf("the Service's primary IP family is %s", family)
	}
	if address.Port() != 0 && len(s.Spec.Ports) > 1 {
		return nil, nil, errors.New("the Service has several ports; campaign with only the IP address as the value")
	}
	ports := []port{}
	for _, p := range s.Spec.Ports {
		target, isNumber := p.Target.(float64)
		switch {
		case address.Port() != 0:
			p.Number = address.Port()
		case isNumber:
			p.Number = uint16(target)
		default:
			return nil, nil, fmt.Errorf("the Service's targetPort %q is a name; use a number", p.Target)
		}
		ports = append(ports, p.port)
	}
	return []endpoint{{Addresses: []string{ip.String()}, Conditions: map[string]bool{"ready": true}}}, ports, nil
}
