package rolling

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/lockd"
)

// gossipFlags returns the flags that enable gossip on a node, with a constant key.
func (s *shell) gossipFlags(m *machine) []string {
	s.writeFile(m.name+".key", "bG9ja2QgdGVzdCBrZXksIDMyIGJ5dGVzIGxvbmcuLi4=\n")
	return []string{"--listen-gossip", m.address("7402"), "--gossip-key-file", filepath.Join(s.dir, m.name+".key")}
}

// pinForCLI keeps the cluster of m at a version that an older CLI supports. A scenario needs that
// if the CLI reads a snapshot or a data directory.
func (s *shell) pinForCLI(m *machine) {
	if s.cli.path != s.currentBinary {
		m.flags = append(m.flags, "--max-cluster-version", strconv.Itoa(locktable.MinVersion))
	}
}

// awaitQuorumRTT waits until the health report has the first round-trip time of a single node.
func (s *shell) awaitQuorumRTT(m *machine) {
	s.t.Helper()
	s.await("the round-trip time of "+m.name, func() error {
		var health lockd.ClusterHealth
		if err := s.get(m, "/cluster/health", &health); err != nil {
			return err
		}
		if len(health.Servers) == 0 || health.Servers[0].QuorumRTT == 0 {
			return errors.New("not measured yet")
		}
		return nil
	})
}

// nodeScenario covers the administration of one node with a data directory.
func nodeScenario(s *shell) {
	m := s.machines[0]
	s.pinForCLI(m)
	s.serve(m, append(s.gossipFlags(m), "--bootstrap-expect", "1")...)
	s.retryUntilSuccess("lockd cluster health")
	s.awaitQuorumRTT(m)
	s.run("lockd lease acquire kept --ttl 2h")
	s.run("lockd status -o json", "agent", "cluster_version", "budgets")
	s.run("lockd cluster status -o json", "wrong") // findings depend on the load of the machine
	s.run(`sh -c 'lockd doctor -o json | grep -o "check.: .quorum" | sort -u'`)
	s.run("lockd cluster health -o json")
	s.run("lockd cluster members -o json")
	s.recordExitCodes("lockd keyring generate", "lockd doctor --unknown")

	s.writeFile("new.key", "YW5vdGhlciB0ZXN0IGtleSwgMzIgYnl0ZXMgbG9uZy4=\n")
	first := identifierPattern.FindString(s.run("lockd keyring list -o json"))
	s.run("lockd keyring install -o json <new.key")
	s.setVariable("FIRST", first)
	s.recordExitCodes(
		"lockd keyring remove $FIRST", "lockd keyring use 0123456789abcdef",
		"lockd keyring use e8a0b66bd74f9575", "lockd keyring remove $FIRST", // the ID of new.key
	)
	s.run("lockd keyring list -o json")

	s.run("lockd snapshot save saved.snap -o json", "bytes")
	s.run("lockd snapshot inspect saved.snap -o json", "bytes")
	s.run("lockd snapshot restore saved.snap --name n1 --data-dir restored --wait 10m -o json", "bytes")
	s.recordExitCodes(
		"lockd snapshot restore saved.snap --name n1 --data-dir restored", "lockd snapshot inspect new.key",
		"lockd cluster recover --data-dir n1 --yes",
	)
}

// membershipScenario creates a cluster by hand, changes the role of a second node, removes it and
// recovers its data directory.
func membershipScenario(s *shell) {
	first, second := s.machines[0], s.add("n2")
	second.flags = append(second.flags, "--non-voter") // otherwise autopilot promotes it in a slow run
	for _, m := range s.machines {
		m.binaryPath = s.server.path
		s.pinForCLI(m)
		m.flags = append(append(m.flags, s.gossipFlags(m)...), "--join", m.address("7398"))
		s.fleet.start(m)
		s.await(m.name+" is alive", func() error { return s.get(m, "/health", nil) })
	}
	s.setVariable("SEED", first.address("7402"))
	s.setVariable("SECOND", second.httpAddr())
	s.run("lockd cluster init -o json")
	s.awaitReady(first)
	s.recordExitCodes("lockd cluster demote n1")
	s.run("lockd cluster join $SEED --http $SECOND -o json")
	s.awaitReady(second)
	s.recordExitCodes(
		"lockd cluster init", "lockd cluster promote unknown", "lockd cluster demote unknown",
		"lockd cluster transfer unknown", "lockd cluster remove unknown",
	)
	// A change is rejected until the leader has received a heartbeat response from the other node.
	s.retryUntilSuccess("lockd cluster promote n2")
	s.retryUntilSuccess("lockd cluster members -o json | grep -w voter") // either node may be the leader
	s.retryUntilSuccess("lockd cluster transfer n2")
	s.retryUntilSuccess("lockd cluster transfer n1")
	s.retryUntilSuccess("lockd cluster demote n2")
	// "lockd cluster recover" reports the voters that it finds in the log on disk.
	s.awaitStored(first, second)
	s.run("lockd cluster members -o json", "gossip")
	second.Kill()
	s.run("lockd cluster remove n2 -o json")
	s.recordExitCodes("lockd cluster recover --data-dir n2")
	s.run("lockd cluster recover --data-dir n2 --yes --wait 10m -o json", "term", "bytes")
}

// embargoScenario restores a snapshot and ends the embargo of the new cluster.
func embargoScenario(s *shell) {
	m := s.machines[0]
	s.pinForCLI(m)
	s.serve(m)
	s.run("lockd lease acquire kept --ttl 2h")
	s.recordExitCodes("lockd cluster end-wait", "lockd snapshot save saved.snap")
	m.Kill()
	s.run("lockd snapshot restore saved.snap --name n1 --data-dir n1 --replace --wait 1h -o json", "bytes")
	s.serve(m)
	s.recordExitCodes("lockd lock job --try -- true")
	s.run("lockd cluster end-wait -o json")
	s.recordExitCodes("lockd lock job --wait 1m -- true", "lockd lock kept --try -- true")
}

// certificatesScenario covers the commands that create certificates and configuration files.
func certificatesScenario(s *shell) {
	s.recordExitCodes("lockd tls node n1", "lockd setup", "lockd setup n1")
	s.run("lockd tls ca --dir tls --cluster-name prod -o json")
	s.run("lockd tls node --dir tls n1=10.0.0.1,n1.example.com n2 -o json")
	s.run("lockd tls client --dir tls billing --days 30 -o json")
	s.run("lockd tls renew --dir tls tls/billing.pem --days 60 -o json")
	s.recordExitCodes("lockd tls ca --dir tls", "lockd tls client --dir tls billing", "lockd tls renew --dir tls x.pem")
	s.run("lockd setup --dir setup n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 -o json")
	s.run("lockd setup --dir setup --join 10.0.0.1 n4=10.0.0.4 -o json")
	s.recordExitCodes("lockd setup --dir setup n1=10.0.0.1")
	s.run("ls tls setup")
	s.run("tar -tf setup/n1.tar")
}

// tlsCheckScenario checks the certificate of a node against its own CA and against another one.
func tlsCheckScenario(s *shell) {
	host, _, _ := net.SplitHostPort(s.machines[0].clientAddr())
	s.setVariable("NODE", "n1="+host)
	s.recordExitCodes(
		"lockd tls ca --dir tls", "lockd tls node --dir tls $NODE n2", "lockd tls ca --dir other",
		"lockd tls check",
	)
	dir := filepath.Join(s.dir, "tls")
	s.serveInMemory("--tls-mode", "allow", "--tls-ca", filepath.Join(dir, "ca.pem"),
		"--tls-cert", filepath.Join(dir, "n1.pem"), "--tls-key", filepath.Join(dir, "n1.key"))
	s.run("lockd tls check --cacert tls/ca.pem -o json tls/n1.pem")
	s.recordExitCodes("lockd tls check --cacert tls/ca.pem tls/n2.pem", "lockd tls check --cacert other/ca.pem")
}

// gatewayScenario acquires a lock through the Redis listener of "lockd gateway".
func gatewayScenario(s *shell) {
	m := s.machines[0]
	s.serveInMemory()
	s.setVariable("REDIS", m.address("7379"))
	s.setVariable("KUBERNETES", m.address("7443"))
	s.setVariable("HEALTH", m.address("7404"))
	s.run("lockd gateway kubeconfig --server http://$KUBERNETES --namespace jobs")
	s.recordExitCodes("lockd gateway", "lockd gateway kubeconfig --server http://$KUBERNETES --token-file token")
	gateway := s.start("lockd gateway --listen-redis $REDIS --listen-kubernetes $KUBERNETES --listen-http $HEALTH")
	s.retryUntilSuccess("lockd health --ready --http $HEALTH")
	s.recordRedisReply(m.address("7379"), "SET job owner NX PX 3600000")
	s.recordRedisReply(m.address("7379"), "SET job other NX PX 3600000")
	s.run("lockd show job -o json")
	gateway.stop(syscall.SIGTERM)
	s.recordExitCodes("lockd lock job --try -- true")
}

// recordRedisReply sends an inline command to a Redis listener and records the first line of the
// reply.
func (s *shell) recordRedisReply(address, command string) {
	s.t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(stepTimeout))
	_, writeErr := fmt.Fprintf(conn, "%s\r\n", command)
	reply, readErr := bufio.NewReader(conn).ReadString('\n')
	if err := errors.Join(writeErr, readErr); err != nil {
		s.t.Fatalf("%s: %v", command, err)
	}
	s.record(s.stepName(command), "reply", strconv.Quote(reply))
}

// awaitStored waits until a follower has acknowledged every committed entry. The follower's own
// status is not enough, because it reflects an entry before the entry is on disk.
func (f *fleet) awaitStored(leader, follower *machine) {
	f.t.Helper()
	f.await(follower.name+" has stored the log", func() error {
		var s lockd.NodeStatus
		err := f.get(leader, "/status", &s)
		stored := func(n lockd.NodeState) bool { return n.Name == follower.name && n.Match >= s.Commit }
		if err == nil && !slices.ContainsFunc(s.Nodes, stored) {
			err = fmt.Errorf("commit index %d, nodes %+v", s.Commit, s.Nodes)
		}
		return err
	})
}
