package kubernetes_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/netlab"
)

const (
	numHosts          = 24 // host 0 runs DNS and the test client; each new pod takes the next host
	volumesPerMachine = 3
	quorum            = 2 // of three pods
)

// kubelet simulates the machines of one Kubernetes namespace. It registers them as nodes, and runs
// the pods that the scheduler assigns to them.
type kubelet struct {
	t         *testing.T
	cp        *controlPlane
	namespace string
	lab       *netlab.Lab
	dns       *dnsServer
	images    map[string]string // image name to directory of binaries
	dir       string            // holds the volumes, root directories and exec scripts
	// stdout and stderr are shared by all pods, to preserve the order of writes.
	stdout, stderr *os.File
	wg             sync.WaitGroup

	hostsUsed atomic.Int32
	// delayReadiness keeps new pods unready, as the initial delay of a probe does. The kubelet
	// otherwise ignores that delay.
	delayReadiness atomic.Bool
	allowCrashes   atomic.Bool
	apiFault       atomic.Int32
	// patches maps each field manager to its latest *patchRequest from a pod to the API server.
	patches sync.Map
	// excludeTerminating makes monitorQuorum count a pod only until its deletion is requested.
	excludeTerminating atomic.Bool

	mu       sync.Mutex // guards the fields below
	machines map[string]*machine
	objects  map[types.UID]*core.Pod // the pods in the API server
	running  map[types.UID]*pod      // the pods that have a process
	// minRunning is the minimum number of lockd processes since monitorQuorum, or 0 before.
	minRunning int
}

type machine struct {
	dead    bool
	stop    chan struct{}        // closed when the machine dies
	workers map[types.UID]func() // starts the termination of a pod
}

func newKubelet(t *testing.T, cp *controlPlane, namespace string, images map[string]string) *kubelet {
	k := &kubelet{
		t: t, cp: cp, namespace: namespace, lab: netlab.New(t, numHosts, 1), images: images, dir: t.TempDir(),
		dns:    &dnsServer{records: map[string]map[string][]netip.Addr{}},
		stdout: logFile(t, "standard output", 20), stderr: logFile(t, "standard error", 100),
		machines: map[string]*machine{}, objects: map[types.UID]*core.Pod{}, running: map[types.UID]*pod{},
	}
	ctx := t.Context()
	check.OK(t, cp.create(ctx, "/api/v1/namespaces", `{"metadata": {"name": %q,
		"labels": {"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted"},
		"annotations": {"scheduler.alpha.kubernetes.io/node-selector": "scenario=%[1]s"}}}`, namespace))
	waitFor(t, func() error { return cp.call(ctx, http.MethodGet, k.path("serviceaccounts/default"), nil, nil) })
	waitFor(t, func() error { return cp.call(ctx, http.MethodGet, k.path("configmaps/kube-root-ca.crt"), nil, nil) })
	var conn net.PacketConn
	check.OK(t, k.lab.RunIn(0, func() (err error) {
		conn, err = net.ListenPacket("udp4", k.lab.Addr(0).String()+":53")
		return err
	}))
	k.serveAPI()
	k.wg.Go(func() { k.dns.serve(conn) })
	k.wg.Go(func() { k.report(watch(ctx, cp, k.path("pods"), k.updatePod)) })
	k.wg.Go(func() {
		k.report(watch(ctx, cp, "/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices", k.dns.update))
	})
	t.Cleanup(func() {
		_ = conn.Close()
		k.wg.Wait()
	})
	k.addMachines(3)
	check.OK(t, cp.create(ctx, "/api/v1/persistentvolumes", `{"metadata": {"name": "%s-shared"},
		"spec": {"storageClassName": "local", "accessModes": ["ReadWriteMany"], "capacity": {"storage": "10Gi"},
			"hostPath": {"path": "/unused"}}}`, namespace))
	return k
}

// path returns the API path of a core resource in the namespace.
func (k *kubelet) path(resource string) string {
	return "/api/v1/namespaces/" + k.namespace + "/" + resource
}

// report fails the test with an error of a background task, unless the test has ended.
func (k *kubelet) report(err error) {
	if err != nil && k.t.Context().Err() == nil {
		k.t.Error(err)
	}
}

// addMachines registers nodes, each with its own local volumes.
func (k *kubelet) addMachines(n int) {
	for range n {
		k.mu.Lock()
		name := fmt.Sprintf("%s-machine-%d", k.namespace, len(k.machines))
		k.machines[name] = &machine{dead: true}
		k.mu.Unlock()
		check.OK(k.t, k.cp.create(k.t.Context(), "/api/v1/nodes", `{
			"metadata": {"name": %q, "labels": {"kubernetes.io/hostname": %[1]q, "scenario": %q}},
			"status": {"capacity": {"cpu": "8", "memory": "16Gi", "pods": "10"}}}`, name, k.namespace))
		for i := range volumesPerMachine {
			check.OK(k.t, k.cp.create(k.t.Context(), "/api/v1/persistentvolumes", `{
				"metadata": {"name": "%s-%d"},
				"spec": {"storageClassName": "local", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"},
					"local": {"path": "/unused"},
					"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
						{"key": "kubernetes.io/hostname", "operator": "In", "values": [%[1]q]}]}]}}}}`, name, i))
		}
		k.startMachine(name)
	}
}

// startMachine starts a dead machine. Its pods get new IP addresses.
func (k *kubelet) startMachine(name string) {
	k.mu.Lock()
	k.machines[name] = &machine{stop: make(chan struct{}), workers: map[types.UID]func(){}}
	for _, object := range k.objects {
		k.dispatch(object, false)
	}
	k.mu.Unlock()
	k.setNodeReady(name, core.ConditionTrue)
}

// killMachineOf cuts the power of the machine that runs a pod, and returns the machine's name. Its
// pods remain in the API server, and their deletion does not complete.
func (k *kubelet) killMachineOf(podName string) string {
	p := k.process(podName)
	name := p.Spec.NodeName
	k.mu.Lock()
	k.machines[name].dead = true
	close(k.machines[name].stop)
	k.mu.Unlock()
	<-p.done
	// The node lifecycle controller makes these changes when the heartbeats stop.
	k.setNodeReady(name, core.ConditionUnknown)
	k.setStatus(p, false)
	return name
}

func (k *kubelet) setNodeReady(name string, ready core.ConditionStatus) {
	check.OK(k.t, k.cp.call(k.t.Context(), http.MethodPatch, "/api/v1/nodes/"+name+"/status",
		fmt.Appendf(nil, `{"status": {"conditions": [{"type": "Ready", "status": %q}]}}`, ready), nil))
}

func (k *kubelet) updatePod(object *core.Pod, deleted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.objects[object.UID] = object; deleted {
		delete(k.objects, object.UID)
	}
	k.checkQuorum()
	k.dispatch(object, deleted)
}

// dispatch starts or terminates a pod if its machine is running. The caller holds k.mu.
func (k *kubelet) dispatch(object *core.Pod, deleted bool) {
	m := k.machines[object.Spec.NodeName]
	if m == nil || m.dead {
		return
	}
	isNew := m.workers[object.UID] == nil
	p := &pod{Pod: object, terminate: make(chan struct{}), done: make(chan struct{})}
	if isNew {
		m.workers[object.UID] = sync.OnceFunc(func() { close(p.terminate) })
	}
	if deleted || object.DeletionTimestamp != nil {
		m.workers[object.UID]()
	}
	if isNew {
		ctx, cancel := context.WithCancel(k.t.Context())
		k.wg.Go(func() {
			defer cancel()
			select {
			case <-m.stop:
			case <-p.done:
			}
		})
		k.wg.Go(func() { k.runPod(ctx, p) })
	}
}

// object returns the API server's current pod of that name, or nil.
func (k *kubelet) object(name string) *core.Pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, object := range k.objects {
		if object.Name == name {
			return object
		}
	}
	return nil
}

// process waits until a pod of that name has a process, and returns it.
func (k *kubelet) process(name string) (p *pod) {
	k.t.Helper()
	waitFor(k.t, func() error {
		object := k.object(name)
		k.mu.Lock()
		defer k.mu.Unlock()
		if object == nil || k.running[object.UID] == nil {
			return errors.New(name + " is not running")
		}
		p = k.running[object.UID]
		return nil
	})
	return p
}

// setRunning records the start or exit of a pod's process.
func (k *kubelet) setRunning(p *pod, running bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.running[p.UID] = p; !running {
		delete(k.running, p.UID)
	}
	k.checkQuorum()
}

// checkQuorum updates k.minRunning. The caller holds k.mu.
func (k *kubelet) checkQuorum() {
	if names := k.runningServers(); len(names) < k.minRunning && k.t.Context().Err() == nil {
		if k.minRunning = len(names); len(names) < quorum {
			k.t.Errorf("quorum lost: only %v are running", names)
		}
	}
}

// runningServers returns the lockd pods that have a process. The caller holds k.mu.
func (k *kubelet) runningServers() (names []string) {
	for uid, p := range k.running {
		terminating := k.objects[uid] == nil || k.objects[uid].DeletionTimestamp != nil
		if p.Labels["app.kubernetes.io/name"] == "lockd" && (!terminating || !k.excludeTerminating.Load()) {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return names
}

// monitorQuorum fails the test if fewer than two lockd processes run at any time before stop is
// called or the test ends.
func (k *kubelet) monitorQuorum() (stop func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.minRunning = len(k.runningServers()); k.minRunning < quorum {
		k.t.Fatalf("only %v are running", k.runningServers())
	}
	stop = sync.OnceFunc(func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.t.Logf("minimum number of running pods: %d", k.minRunning)
		k.minRunning = 0
	})
	k.t.Cleanup(stop)
	return stop
}
