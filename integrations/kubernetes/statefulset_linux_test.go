package kubernetes_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/cluster/peers"
)

// cluster plays the controller of lockd's StatefulSet, and its operator.
type cluster struct {
	*kubelet
	*manifests
	flags []string // for each command of the operator
}

func (c *cluster) names() (names []string) {
	for i := range *c.set.Spec.Replicas {
		names = append(names, fmt.Sprintf("%s-%d", c.set.Name, i))
	}
	return names
}

func (c *cluster) create(name string) {
	spec := c.set.Spec.Template.Spec.DeepCopy()
	spec.Subdomain = c.set.Spec.ServiceName
	for _, claim := range c.set.Spec.VolumeClaimTemplates {
		v := core.Volume{Name: claim.Name}
		v.PersistentVolumeClaim = &core.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + name}
		spec.Volumes = append(spec.Volumes, v)
	}
	c.run(name, *spec)
}

// reconcile creates the missing pods at once, and waits until all pods are ready.
func (c *cluster) reconcile() {
	c.t.Helper()
	for _, name := range c.names() {
		if c.pods[name] == nil {
			c.create(name)
		}
	}
	for _, name := range c.names() {
		c.await(func() error { return c.ready(name) })
	}
}

func (c *cluster) evict(name string) {
	c.t.Helper()
	equal(c.t, "exit code of "+name, c.stop(name, syscall.SIGTERM), 0)
}

// rollOut scales the set, and then replaces its old pods from the last to the first. It ignores the delays of probes.
func (c *cluster) rollOut(next *manifests, evict func(name string)) {
	c.t.Helper()
	old := c.names()
	c.manifests = next
	kept := min(len(old), len(c.names()))
	for _, name := range old[kept:] {
		c.evict(name)
	}
	c.reconcile()
	for _, name := range slices.Backward(old[:kept]) {
		evict(name)
		c.reconcile()
	}
}

func (c *cluster) try(pod, command string) (string, error) {
	return c.exec(pod, "", slices.Concat([]string{"lockd", "--timeout=1m"}, c.flags, strings.Fields(command))...)
}

// lockd runs a command in a pod.
func (c *cluster) lockd(pod, command string) string {
	c.t.Helper()
	out, err := c.try(pod, command)
	check.OK(c.t, err)
	return out
}

// awaitHealthy waits until each pod is a healthy voter, and the cluster has no other member. A member still looks healthy for a
// second after its death, so the caller names the ids of those that must be gone.
func (c *cluster) awaitHealthy(gone ...string) (h peers.ClusterHealth) {
	c.t.Helper()
	c.await(func() error {
		out, err := c.try(c.names()[0], "cluster health -o json")
		if err != nil {
			return err
		}
		check.OK(c.t, json.Unmarshal([]byte(out), &h))
		if slices.ContainsFunc(h.Servers, func(s peers.ServerHealth) bool { return slices.Contains(gone, s.ID) }) {
			return fmt.Errorf("want no member with an id of %v: %s", gone, out)
		}
		if n := len(c.names()); h.Healthy != n || len(h.Servers) != n {
			return fmt.Errorf("want %d voters: %s", n, out)
		}
		return nil
	})
	return h
}

// handovers counts how often the other pods were handed leadership.
func (c *cluster) handovers(except string) (sum int) {
	counter := regexp.MustCompile(`lockd_raft_elections_won_total\{lockd_cause="transfer"\} (\d+)`)
	for _, name := range slices.DeleteFunc(c.names(), func(n string) bool { return n == except }) {
		c.await(func() error {
			text, err := c.metrics(name)
			match := counter.FindSubmatch(text)
			if match == nil {
				return fmt.Errorf("%s shows no elections: %w", name, err)
			}
			n, err := strconv.Atoi(string(match[1]))
			sum += n
			return err
		})
	}
	return sum
}

func (c *cluster) metrics(name string) ([]byte, error) {
	dial := c.lab.Dial(c.pods[name].host)
	forwarded := http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}}
	response, err := forwarded.Get("http://127.0.0.1:7403/metrics")
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}

// dial connects from another namespace.
func (c *cluster) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, _ := strings.Cut(address, ":")
	found := c.dns.lookup(host + "." + domain)
	if len(found) == 0 {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	return c.lab.Dial(0)(ctx, net.JoinHostPort(found[0].String(), port))
}
