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

// cluster simulates the StatefulSet controller and the commands of a human operator.
type cluster struct {
	*kubelet
	*manifests
	flags []string // added to every lockd command
}

func (c *cluster) podNames() (podNames []string) {
	for i := range *c.statefulSet.Spec.Replicas {
		podNames = append(podNames, fmt.Sprintf("%s-%d", c.statefulSet.Name, i))
	}
	return podNames
}

func (c *cluster) create(name string) {
	spec := c.statefulSet.Spec.Template.Spec.DeepCopy()
	spec.Subdomain = c.statefulSet.Spec.ServiceName
	for _, claim := range c.statefulSet.Spec.VolumeClaimTemplates {
		v := core.Volume{Name: claim.Name}
		v.PersistentVolumeClaim = &core.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + name}
		spec.Volumes = append(spec.Volumes, v)
	}
	c.run(name, *spec)
}

// reconcile creates all missing pods in parallel and waits until every pod is ready.
func (c *cluster) reconcile() {
	c.t.Helper()
	for _, name := range c.podNames() {
		if c.pods[name] == nil {
			c.create(name)
		}
	}
	for _, name := range c.podNames() {
		c.waitFor(func() error { return c.checkReady(name) })
	}
}

func (c *cluster) evict(name string) {
	c.t.Helper()
	checkEqual(c.t, "exit code of "+name, c.stop(name, syscall.SIGTERM), 0)
}

// rollOut scales the StatefulSet and then replaces the old pods in descending order. It ignores
// probe delays.
func (c *cluster) rollOut(next *manifests, evict func(name string)) {
	c.t.Helper()
	old := c.podNames()
	c.manifests = next
	kept := min(len(old), len(c.podNames()))
	for _, name := range old[kept:] {
		c.evict(name)
	}
	c.reconcile()
	for _, name := range slices.Backward(old[:kept]) {
		evict(name)
		c.reconcile()
	}
}

func (c *cluster) runLockd(pod, command string) (string, error) {
	return c.exec(pod, "", slices.Concat([]string{"lockd", "--timeout=1m"}, c.flags, strings.Fields(command))...)
}

// mustLockd runs a lockd command in a pod and returns its output. It fails the test on error.
func (c *cluster) mustLockd(pod, command string) string {
	c.t.Helper()
	out, err := c.runLockd(pod, command)
	check.OK(c.t, err)
	return out
}

// waitHealthy waits until every pod is a healthy voter and the cluster has no other members. It
// also waits until the members in removedIDs have left the cluster, because a dead member still
// appears healthy for a second.
func (c *cluster) waitHealthy(removedIDs ...string) (h peers.ClusterHealth) {
	c.t.Helper()
	c.waitFor(func() error {
		out, err := c.runLockd(c.podNames()[0], "cluster health -o json")
		if err != nil {
			return err
		}
		check.OK(c.t, json.Unmarshal([]byte(out), &h))
		if slices.ContainsFunc(h.Servers,
			func(s peers.ServerHealth) bool { return slices.Contains(removedIDs, s.ID) }) {
			return fmt.Errorf("one of members %v is still present: %s", removedIDs, out)
		}
		if n := len(c.podNames()); h.Healthy != n || len(h.Servers) != n {
			return fmt.Errorf("want %d healthy voters, got %s", n, out)
		}
		return nil
	})
	return h
}

// countTransfers returns the total number of leadership transfers that the pods have received,
// ignoring excludedPod.
func (c *cluster) countTransfers(excludedPod string) (sum int) {
	counter := regexp.MustCompile(`lockd_raft_elections_won_total\{lockd_cause="transfer"\} (\d+)`)
	for _, name := range slices.DeleteFunc(c.podNames(), func(n string) bool { return n == excludedPod }) {
		c.waitFor(func() error {
			text, err := c.metrics(name)
			match := counter.FindSubmatch(text)
			if match == nil {
				return fmt.Errorf("%s has no election metric: %w", name, err)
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
	httpClient := http.Client{Timeout: waitTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}}
	response, err := httpClient.Get("http://127.0.0.1:7403/metrics")
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}

// dial connects to address like a client in another Kubernetes namespace.
func (c *cluster) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, _ := strings.Cut(address, ":")
	addrs := c.dns.lookup(host + "." + domain)
	if len(addrs) == 0 {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	return c.lab.Dial(0)(ctx, net.JoinHostPort(addrs[0].String(), port))
}
