package kuberecord_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/kuberecord"
	"github.com/lockd/lockd/internal/test/tier"
)

const onePort = `"ipFamilies": ["IPv4"], "ports": [{"name": "web", "port": 80, "targetPort": 8080}]`

// fakeSliceAPI has a Service and its EndpointSlice. TestServiceFollowsLeader in
// integrations/kubernetes checks that a real API server enforces the same precondition.
type fakeSliceAPI struct {
	serviceSpec string
	otherSlice  string // listed in addition to that of lockd, unless it is empty

	mu      sync.Mutex // guards the fields below
	version int
	route   string // the addresses and ports
}

func (f *fakeSliceAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var slice struct {
		Metadata  struct{ ResourceVersion string }
		Endpoints []struct{ Addresses []string }
		Ports     []struct {
			Name string
			Port int
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&slice) // a GET has no body
	status, version := http.StatusOK, 0
	f.mu.Lock()
	switch precondition := slice.Metadata.ResourceVersion; {
	case r.Method == http.MethodGet:
		version = f.version
	case precondition != "" && precondition != strconv.Itoa(f.version):
		status = http.StatusConflict
	default:
		f.version++
		f.route = strings.NewReplacer("[", "", "]", "", "{", "", "}", "").
			Replace(fmt.Sprint(slice.Endpoints, slice.Ports))
	}
	f.mu.Unlock()
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"metadata": {"name": "web", "creationTimestamp": "2027-01-01T00:00:00Z", "resourceVersion": "%d"},
		"spec": {%s}, "items": [%s]}`, version, f.serviceSpec, f.otherSlice)
}

func (f *fakeSliceAPI) wantRoute(t *testing.T, want string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := strings.TrimSpace(f.route); got != want {
		t.Errorf("got the route %q, want %q", got, want)
	}
}

func startRoute(t *testing.T, serviceSpec string) (*fakeSliceAPI, *kuberecord.Route) {
	t.Helper()
	f := &fakeSliceAPI{serviceSpec: serviceSpec, route: "initial"}
	route, err := kuberecord.NewRoute(serveAPI(t, f), "web")
	if err != nil {
		t.Fatal(err)
	}
	return f, route
}

func fixedLeader(l kuberecord.Leader) func(context.Context) (kuberecord.Leader, error) {
	return func(context.Context) (kuberecord.Leader, error) { return l, nil }
}

func TestDelayedWriterDoesNotReplaceNewerState(t *testing.T) {
	tier.System(t)
	at := func(token uint64, ip string) kuberecord.Leader { return kuberecord.Leader{Token: token, Value: ip} }
	for _, test := range []struct {
		old, current kuberecord.Leader
		want         string
	}{
		{at(1, "10.0.0.1"), at(2, "10.0.0.2"), "10.0.0.2 web 8080"},
		{at(1, "10.0.0.1"), at(1, "10.0.0.2"), "10.0.0.2 web 8080"},
		{kuberecord.Leader{}, at(2, "10.0.0.2"), "10.0.0.2 web 8080"},
		{at(1, "10.0.0.1"), kuberecord.Leader{}, ""},
	} {
		f, route := startRoute(t, onePort)
		isDelayed := true
		err := route.Sync(t.Context(), func(ctx context.Context) (kuberecord.Leader, error) {
			if !isDelayed {
				f.wantRoute(t, test.want)
				return test.current, nil
			}
			isDelayed = false
			return test.old, route.Sync(ctx, fixedLeader(test.current))
		})
		if err != nil {
			t.Error(err)
		}
		f.wantRoute(t, test.want)
	}
}

func TestUnknownLeaderKeepsEndpoint(t *testing.T) {
	tier.System(t)
	f, route := startRoute(t, onePort)
	outage := errors.New("no quorum")
	err := route.Sync(t.Context(), func(context.Context) (kuberecord.Leader, error) {
		return kuberecord.Leader{}, outage
	})
	if !errors.Is(err, outage) || kuberecord.IsMisconfigured(err) {
		t.Errorf("got %v, want the outage as a temporary error", err)
	}
	f.wantRoute(t, "initial")
}

func TestValuesAndServicesOfRoute(t *testing.T) {
	tier.System(t)
	const namedPort = `"ipFamilies": ["IPv6", "IPv4"], "ports": [{"port": 80, "targetPort": "web"}]`
	for _, test := range []struct{ spec, value, route, cause string }{
		{onePort, "[::ffff:10.0.0.1]:81", "10.0.0.1 web 81", ""},
		{namedPort, "[FD00:0::1]:81", "fd00::1  81", ""},
		{namedPort, "fd00::1", "", `targetPort "web" is a name`},
		{namedPort, "10.0.0.1:81", "", "primary IP family is IPv6"},
		{onePort, "", "", "not IP or IP:port"},
		{onePort, "10.0.0.1:0", "", "not IP or IP:port"},
		{onePort + `, "selector": {"app": "web"}`, "10.0.0.1", "initial", "create it again without spec.selector"},
		{`"type": "ExternalName"`, "10.0.0.1", "initial", "ExternalName"},
	} {
		f, route := startRoute(t, test.spec)
		err := route.Sync(t.Context(), fixedLeader(kuberecord.Leader{Token: 1, Value: test.value}))
		if test.cause != "" {
			wantError(t, test.value, err, test.cause)
		} else if err != nil {
			t.Errorf("%s: %v", test.value, err)
		}
		if got, want := kuberecord.IsMisconfigured(err), test.route == "initial"; got != want {
			t.Errorf("IsMisconfigured(%v) = %t, want %t", err, got, want)
		}
		f.wantRoute(t, test.route)
	}
}

func TestRouteRejectsEndpointsOfFormerSelector(t *testing.T) {
	tier.System(t)
	f := &fakeSliceAPI{
		serviceSpec: onePort,
		otherSlice:  `{"metadata": {"name": "web-x7k2p"}, "endpoints": [{"addresses": ["10.0.0.9"]}]}`,
	}
	route, err := kuberecord.NewRoute(serveAPI(t, f), "web")
	if err != nil {
		t.Fatal(err)
	}
	err = route.Sync(t.Context(), func(context.Context) (kuberecord.Leader, error) { return kuberecord.Leader{}, nil })
	if !kuberecord.IsMisconfigured(err) || !strings.Contains(err.Error(), "web-x7k2p") {
		t.Errorf("got %v, want an error that names the other slice", err)
	}
}
