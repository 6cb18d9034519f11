package clustercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// mockClusterID is the cluster ID that every mockNode reports.
const mockClusterID = "0a000000000000000000000000000000"

// A mockNode has a client port that responds to status requests, and an HTTP port that accepts
// every admin command.
type mockNode struct {
	id             uint64
	incarnation    byte
	leaderless     bool
	removalMessage string
	localOnly      bool // reject admin commands with status 403
	// advertiseHTTP receives the node's real HTTP address and returns the address to report in
	// status responses. If it is nil, the real address is reported.
	advertiseHTTP func(http string) string
	members       []*mockNode // other nodes to report as cluster members

	client, http string // listen addresses, set by start
}

func (m *mockNode) name() string { return fmt.Sprintf("m%d", m.id) }

func listenAt(t *testing.T, host string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func (m *mockNode) start(t *testing.T) *mockNode {
	t.Helper()
	l := listenAt(t, "127.0.0.1")
	httpServer := &httptest.Server{Listener: listenAt(t, "127.0.0.1"), Config: &http.Server{Handler: m}}
	m.client, m.http = l.Addr().String(), httpServer.Listener.Addr().String()
	httpServer.Start()
	t.Cleanup(httpServer.Close)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go m.serve(conn)
		}
	}()
	return m
}

func (m *mockNode) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	leader, advertised := m.id, m.http
	if m.leaderless {
		leader = 0
	}
	if m.advertiseHTTP != nil {
		advertised = m.advertiseHTTP(m.http)
	}
	welcome := &wire.Welcome{
		Version: 1, Cluster: wire.ID{0x0a}, Incarnation: wire.ID{m.incarnation + 1}, Node: m.id, Leader: leader,
	}
	for _, n := range append([]*mockNode{m}, m.members...) {
		welcome.Nodes = append(welcome.Nodes, wire.Node{ID: n.id, Name: n.name(), Address: n.client, Voter: true})
	}
	r := wire.NewReader(conn, wire.MaxFrameSize)
	for request, err := r.Read(); err == nil; request, err = r.Read() {
		var response wire.Message = welcome
		if s, ok := request.(*wire.Status); ok {
			response = &wire.StatusReply{
				ID:      s.ID,
				Node:    m.id,
				Leader:  leader,
				HTTP:    advertised,
				Removed: m.removalMessage != "",
			}
		}
		frame, _ := wire.Append(nil, response) // the messages are valid
		_, _ = conn.Write(frame)
	}
}

// ServeHTTP implements http.Handler.
func (m *mockNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s := lockd.NodeStatus{
		Node: m.name(), Cluster: mockClusterID, Incarnation: fmt.Sprintf("%x", [16]byte{m.incarnation + 1}),
		Client: m.client,
	}
	s.Removed = m.removalMessage
	if !m.leaderless {
		s.Leader = m.name()
	}
	switch {
	case r.URL.Path == "/status":
		_ = json.NewEncoder(w).Encode(s)
	case m.localOnly:
		http.Error(w, "local requests only", http.StatusForbidden)
	default:
		_ = json.NewEncoder(w).Encode(lockd.CommandResult{Done: "done by " + m.name()})
	}
}

// An invocation is a command line with its environment, and the expected result.
type invocation struct {
	name string
	env  []string // NAME=VALUE
	args string
	code int
	// wantTexts and forbiddenTexts list substrings that the combined output must and must not
	// contain.
	wantTexts, forbiddenTexts []string
}

// check compares the result of a run with the expected result.
func (in invocation) check(t *testing.T, stdout, stderr string, code int) {
	t.Helper()
	text := strings.Join(strings.Fields(stdout+stderr), " ")
	if code != in.code {
		t.Errorf("lockd %s: got exit code %d, want %d\n%s%s", in.args, code, in.code, stdout, stderr)
	}
	for _, want := range in.wantTexts {
		if !strings.Contains(text, want) {
			t.Errorf("lockd %s: output does not contain %q\n%s%s", in.args, want, stdout, stderr)
		}
	}
	for _, forbidden := range in.forbiddenTexts {
		if strings.Contains(text, forbidden) {
			t.Errorf("lockd %s: output unexpectedly contains %q\n%s%s", in.args, forbidden, stdout, stderr)
		}
	}
}

// checkInvocations runs each invocation in this process and checks its result. The commands look
// for the local node at localHTTP, so that they never contact the default HTTP port.
func checkInvocations(t *testing.T, localHTTP string, invocations ...invocation) {
	t.Helper()
	for _, in := range invocations {
		t.Run(in.name, func(t *testing.T) {
			for _, v := range append([]string{"LOCKD_LISTEN_HTTP=" + localHTTP}, in.env...) {
				name, value, _ := strings.Cut(v, "=")
				t.Setenv(name, value)
			}
			stdout, stderr, code := runInProcess(t, strings.Fields(in.args)...)
			in.check(t, stdout, stderr, code)
		})
	}
}

// checkSubprocesses is like checkInvocations, but starts a process for each invocation. It leaves
// the environment of this process unchanged, so a parallel test can call it.
func checkSubprocesses(t *testing.T, localHTTP string, invocations ...invocation) {
	t.Helper()
	for _, in := range invocations {
		t.Run(in.name, func(t *testing.T) {
			p := clitest.NewProcess(t, "", strings.Fields(in.args)...)
			p.Env = slices.Concat(p.Env, texts("LOCKD_LISTEN_HTTP="+localHTTP), in.env)
			code := p.Start().ExitCode()
			in.check(t, p.OutBuf.String(), p.ErrBuf.String(), code)
		})
	}
}

// texts is shorthand for a []string literal.
func texts(values ...string) []string { return values }

// startSingleNode starts an in-memory cluster of one node, and returns its addresses and cluster
// ID.
func startSingleNode(t *testing.T, name string, options ...func(int, *lockd.Config)) (lockd.Addresses, string) {
	t.Helper()
	inMemory := func(_ int, c *lockd.Config) { c.Name, c.DataDir, c.Memory = name, "", true }
	c := clitest.StartCluster(t, 1, append(options, inMemory)...)
	s, err := c.Server(0).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c.Addresses(0), s.Cluster
}

// closedPort returns an address that refuses connections.
func closedPort(t *testing.T) string {
	t.Helper()
	l := listenAt(t, clitest.LoopbackNet(t)+".9")
	_ = l.Close()
	return l.Addr().String()
}

func TestEndpointsSelectCluster(t *testing.T) {
	tier.System(t)
	prod, prodID := startSingleNode(t, "prod")
	dev, devID := startSingleNode(t, "dev")
	noHTTP, _ := startSingleNode(t, "hidden", func(_ int, c *lockd.Config) { c.ListenHTTP = lockd.Off })
	downAddr, file := closedPort(t), filepath.Join(t.TempDir(), "state.snap")
	var invocations []invocation
	for command, code := range map[string]int{
		"cluster members": 0, "keyring list": 0, "snapshot save " + file: 0, "cluster remove unknown": exit.Failure,
		"keyring use 1f2e3d4c5b6a7988": exit.Failure, "cluster init": exit.Failure,
	} {
		name := strings.Join(strings.Fields(command)[:2], " ")
		invocations = append(invocations,
			invocation{name + "/flag", nil, "-e " + prod.Client + " " + command, code, texts(prodID), texts(devID)},
			invocation{
				name + "/variable", texts("LOCKD_ENDPOINTS=" + downAddr + "," + prod.Client), command, code,
				texts(prodID), texts(devID),
			},
			invocation{
				name + "/down",
				nil,
				"-e " + downAddr + " " + command,
				exit.Unavailable,
				texts("no node is listening on " + downAddr),
				texts(devID),
			},
		)
	}
	httpEnv := texts("LOCKD_HTTP=" + dev.HTTP)
	checkInvocations(t, dev.HTTP, append(invocations, invocation{
		"cluster status", nil, "-e " + prod.Client + " cluster status",
		0, texts(prodID, "via prod"), nil,
	}, invocation{
		"health", nil, "-e " + prod.Client + " health --ready", 0,
		texts("node prod of cluster " + prodID), nil,
	},
		invocation{
			"health down", nil, "-e " + downAddr + " health", exit.Failure,
			texts("no node is listening on " + downAddr), nil,
		}, invocation{
			"doctor down", nil, "-e " + downAddr + " doctor", exit.Unavailable,
			texts("no node is listening on " + downAddr), texts(devID),
		},
		invocation{
			"no HTTP port", nil, "-e " + noHTTP.Client + " cluster members", exit.Unavailable,
			texts("has no HTTP port"), nil,
		}, invocation{
			"--http overrides", nil,
			"-e " + prod.Client + " cluster members --http " + dev.HTTP, 0, texts(devID), nil,
		},
		invocation{
			"--http is empty", nil, "-e " + prod.Client + " cluster remove x --http=", exit.Usage,
			texts("--http is empty"), texts("sending"),
		},
		invocation{
			"LOCKD_HTTP overrides with a warning", append(httpEnv, "LOCKD_ENDPOINTS="+prod.Client),
			"cluster members", 0, texts("warning: using node dev", prodID), nil,
		},
		invocation{
			"-e contradicts LOCKD_HTTP", httpEnv, "-e " + prod.Client + " cluster remove dev", exit.Usage,
			texts(prodID, devID, "unset LOCKD_HTTP"), texts("sending"),
		},
		invocation{
			"-e is down, LOCKD_HTTP is not", httpEnv, "-e " + downAddr + " cluster remove dev", exit.Usage, nil,
			texts("sending"),
		}, invocation{
			"-e agrees with LOCKD_HTTP", httpEnv, "-e " + dev.Client + " cluster members",
			0, texts(devID), texts("warning"),
		}, invocation{
			"the client port is unusable, and the node is local",
			texts("LOCKD_ENDPOINTS="+dev.Client, "LOCKD_CACERT=/missing"), "cluster members", 0, texts(devID), nil,
		},
		invocation{
			"a probe checks the local node", texts("LOCKD_ENDPOINTS=" + downAddr), "health", 0, texts("ok"), nil,
		},
		invocation{
			"a probe fails while only other nodes run",
			texts("LOCKD_ENDPOINTS="+prod.Client, "LOCKD_LISTEN_HTTP="+downAddr), "health", exit.Failure,
			texts("no node is listening for HTTP on " + downAddr), nil,
		})...)
}

func TestHealthWithInheritedEndpoints(t *testing.T) {
	tier.System(t)
	local, other := (&mockNode{id: 1}).start(t), (&mockNode{id: 2, incarnation: 1}).start(t)
	peer, downAddr := (&mockNode{id: 3}).start(t), closedPort(t)
	for _, test := range []struct {
		name, endpoints, http string
		wantLocal             bool
	}{
		{"the same cluster", peer.client, local.http, true},
		{"the endpoints are down", downAddr, local.http, true},
		{"the local node is down", peer.client + "," + downAddr, downAddr, true},
		{"another cluster", other.client, local.http, false},
		{"no local node", other.client, downAddr, false},
	} {
		t.Setenv("LOCKD_ENDPOINTS", test.endpoints)
		p := clitest.NewProgram(commands, nil, io.Discard, io.Discard)
		app := &cli.App{Flags: p.App().Flags, Action: action(p, func(ctx context.Context, c *cmdContext) error {
			c.admin.LocalHTTP = test.http
			if got := c.shouldCheckLocalNode(ctx); got != test.wantLocal {
				t.Errorf("%s: shouldCheckLocalNode() = %t, want %t", test.name, got, test.wantLocal)
			}
			return nil
		})}
		if err := app.RunContext(t.Context(), texts("lockd", "--timeout", "1m")); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDoctorUsesEndpoints(t *testing.T) {
	tier.System(t)
	t.Parallel()
	prod, prodID := startSingleNode(t, "prod")
	dev, _ := startSingleNode(t, "dev")
	downAddr := closedPort(t)
	preflightFlags := " --listen-client 127.0.0.1:0 --listen-raft 127.0.0.1:0 --min-free 1B --data-dir " + t.TempDir()
	for _, test := range []struct{ endpoints, local, flags, want string }{
		{prod.Client, dev.HTTP, "", "checking node prod of cluster " + prodID},
		{prod.Client, downAddr, preflightFlags, "running preflight checks"},
		{downAddr, downAddr, preflightFlags, "no response from " + downAddr},
		{prod.Client + "," + dev.Client, dev.HTTP, "", "the endpoints belong to different clusters"},
	} {
		p := clitest.NewProcess(t, test.endpoints, strings.Fields("doctor -o json"+test.flags)...)
		p.Env = append(p.Env, "LOCKD_LISTEN_HTTP="+test.local)
		code := p.Start().ExitCode()
		stdout, stderr := p.OutBuf.String(), p.ErrBuf.String()
		if !strings.Contains(stdout+stderr, test.want) ||
			(code != 0) != (parseFindings(t, stdout).Count(doctor.Problem) > 0) {
			t.Errorf("%+v: unexpected result with exit code %d\n%s%s", test, code, stdout, stderr)
		}
	}
}

func TestEndpointsOfDifferentClusters(t *testing.T) {
	tier.System(t)
	nodeA, clusterA := startSingleNode(t, "one")
	nodeB, clusterB := startSingleNode(t, "two")
	stale := (&mockNode{id: 1, leaderless: true}).start(t)
	restored := (&mockNode{id: 2, incarnation: 1}).start(t)
	original := (&mockNode{id: 3, members: []*mockNode{restored}}).start(t)
	bothFlag, file := "-e "+nodeA.Client+","+nodeB.Client+" ", filepath.Join(t.TempDir(), "state.snap")
	wantClusters := texts("different clusters", nodeA.Client+": cluster "+clusterA, nodeB.Client+": cluster "+clusterB)
	staleFlag := "-e " + stale.client + "," + nodeA.Client + " "
	checkInvocations(t, nodeA.HTTP,
		invocation{"status", nil, bothFlag + "status", exit.Failure, wantClusters, nil},
		invocation{"cluster status", nil, bothFlag + "cluster status", exit.Failure, wantClusters, nil},
		invocation{"remove", nil, bothFlag + "cluster remove x", exit.Failure, wantClusters, texts("sending")},
		invocation{"snapshot", nil, bothFlag + "snapshot save " + file, exit.Failure, wantClusters, nil},
		invocation{
			"remove with LOCKD_HTTP", texts("LOCKD_HTTP="+nodeA.HTTP, "LOCKD_ENDPOINTS="+nodeA.Client+","+nodeB.Client),
			"cluster remove x", exit.Failure, wantClusters, texts("sending"),
		},
		invocation{
			"two incarnations",
			nil,
			"-e " + original.client + "," + restored.client + " cluster remove x",
			exit.Failure,
			texts("incarnation 01", "incarnation 02"),
			texts("done by"),
		},
		invocation{
			"a member's address is in another cluster", nil, "-e " + original.client + " status", exit.Failure,
			texts("different clusters", restored.client+": cluster"), nil,
		},
		invocation{
			"status with a stale node", nil, staleFlag + "status", exit.Failure,
			texts(mockClusterID, "(no leader)"), nil,
		},
		invocation{
			"snapshot with a stale node", nil, staleFlag + "snapshot save " + file, exit.Failure,
			texts(mockClusterID), nil,
		},
		invocation{
			"repair with a stale node", nil, "-e " + stale.client + "," + restored.client + " cluster remove x", 0,
			texts("warning:", stale.client, "done by m2"), nil,
		},
	)
	if _, err := os.Stat(file); err == nil {
		t.Error("snapshot was saved although the endpoints belong to different clusters")
	}
}

func TestAdminCommandsVerifyDiscoveredHTTPPort(t *testing.T) {
	tier.System(t)
	dev, devID := startSingleNode(t, "dev")
	fixedAddress := func(address string) func(string) string { return func(string) string { return address } }
	healthy := (&mockNode{id: 1}).start(t)
	// This node simulates a remote host that advertises a loopback address.
	remote := (&mockNode{id: 2, advertiseHTTP: fixedAddress(dev.HTTP)}).start(t)
	leaderless := (&mockNode{id: 3, leaderless: true}).start(t)
	removed := (&mockNode{id: 9, removalMessage: "m9 is no longer a member"}).start(t)
	localOnly := (&mockNode{id: 4, localOnly: true}).start(t)
	noHTTPWithPeer := (&mockNode{id: 5, advertiseHTTP: fixedAddress(lockd.Off), members: []*mockNode{healthy}}).start(t)
	wildcard := (&mockNode{
		id:            6,
		advertiseHTTP: func(http string) string { return "[::]:" + netaddr.Port(http) },
	}).start(t)
	removeArgs := func(nodes ...*mockNode) string {
		var endpoints []string
		for _, n := range nodes {
			endpoints = append(endpoints, n.client)
		}
		return "-e " + strings.Join(endpoints, ",") + " cluster remove x"
	}
	checkInvocations(t, dev.HTTP,
		invocation{
			"announces the change", nil, removeArgs(healthy), 0,
			texts("remove x: sending the request to node m1 of cluster " + mockClusterID), nil,
		},
		invocation{
			"loopback of another machine", nil, removeArgs(remote), exit.Unavailable,
			texts("only from its own host", "--access-file"), texts("sending"),
		},
		invocation{"skips an unreachable port", nil, removeArgs(remote, healthy), 0, texts("done by m1"), texts(devID)},
		invocation{"skips a node without a leader", nil, removeArgs(leaderless, healthy), 0, texts("done by m1"), nil},
		invocation{
			"status of a removed node", nil, "-e " + removed.client + " status", exit.Unavailable,
			texts("m9 was removed"), nil,
		},
		invocation{"skips a removed node", nil, removeArgs(removed, healthy), 0, texts("done by m1"), nil},
		invocation{
			"members of a removed node", nil, "-e " + removed.client + " cluster members", exit.Unavailable,
			texts(removed.removalMessage), nil,
		},
		invocation{"skips a node that returns 403", nil, removeArgs(localOnly, healthy), 0, texts("done by m1"), nil},
		invocation{
			"every node returns 403", nil, removeArgs(localOnly), exit.Failure,
			texts("local requests only", "--access-file"), nil,
		},
		invocation{"uses another member", nil, removeArgs(noHTTPWithPeer), 0, texts("done by m1"), nil},
		invocation{"wildcard address", nil, removeArgs(wildcard), 0, texts("done by m6"), nil},
	)
}

// startNodeWithoutCluster starts a node on the given host that waits for "cluster init" or "cluster
// join".
func startNodeWithoutCluster(t *testing.T, name, host string) lockd.Addresses {
	t.Helper()
	s, err := lockd.New(lockd.Config{
		Name: name, Memory: true, Logger: slog.New(slog.DiscardHandler), Join: []string{host + ":7402"},
		ListenClient: host + ":7400", ListenRaft: host + ":7401", ListenGossip: host + ":7402",
		ListenHTTP: host + ":7413",
	})
	if err != nil {
		t.Fatal(err)
	}
	runErr := make(chan error, 1)
	go func() { runErr <- s.Run(context.WithoutCancel(t.Context())) }()
	t.Cleanup(func() {
		_ = s.Close()
		if err := <-runErr; err != nil && !errors.Is(err, lockd.ErrClosed) {
			t.Error(err)
		}
	})
	clitest.WaitFor(t, name+" to listen", func() bool { return s.Addresses().HTTP != "" })
	return s.Addresses()
}

func TestEndpointsWithoutCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	network := clitest.LoopbackNet(t)
	first, second := startNodeWithoutCluster(t, "n1", network+".1"), startNodeWithoutCluster(t, "n2", network+".2")
	endpoints := texts("LOCKD_ENDPOINTS=" + first.Client)
	checkSubprocesses(t, second.HTTP, invocation{
		"init ignores another local node", endpoints, "--timeout 200ms cluster init", exit.Unavailable,
		texts(first.Client + " does not respond"), texts("sending"),
	})
	checkSubprocesses(t, first.HTTP, invocation{
		"init on the endpoint's machine", endpoints, "--timeout 2s cluster init", 0,
		texts("node n1 (" + first.HTTP + "), which has no cluster yet"), nil,
	})
	checkSubprocesses(t, second.HTTP,
		invocation{
			"no second init", endpoints, "cluster init", exit.Failure, texts("already belongs to a cluster"),
			texts("sending"),
		},
		invocation{
			"join is sent to the new node", endpoints, "cluster join " + closedPort(t), exit.Failure,
			texts("to node n2", "must be the gossip address"), nil,
		},
	)
	checkSubprocesses(t, closedPort(t), invocation{
		"join without a local node", endpoints, "cluster join " + first.Gossip, exit.Unavailable, nil, texts("sending"),
	})
}

func TestNoPlaintextFallbackIfNodeAdvertisesHTTPS(t *testing.T) {
	tier.System(t)
	m := (&mockNode{id: 1, advertiseHTTP: func(http string) string { return "https://" + http }}).start(t)
	checkInvocations(t, closedPort(t), invocation{
		args: "-e " + m.client + " keyring use " + membership.NewKey().ID().String(), code: exit.Unavailable,
		wantTexts: texts("does not support TLS"), forbiddenTexts: texts("sending"),
	})
}
