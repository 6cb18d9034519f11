package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
)

// These systems run Debian's ZooKeeper. Their only client is Curator, in the Java worker.
var (
	zookeeper = newZooKeeper("zookeeper", "default settings")
	// The default pools are meant for reads from many clients on a dedicated machine. Without
	// them, a request passes through fewer threads.
	tunedZooKeeper = newZooKeeper("zookeeper-tuned", "no worker pools",
		"-Dzookeeper.nio.numWorkerThreads=0", "-Dzookeeper.commitProcessor.numWorkerThreads=0")
)

func newZooKeeper(name, settings string, jvmFlags ...string) system {
	return system{
		name:        name,
		description: "ZooKeeper with " + settings + ", and Curator's InterProcessMutex",
		executable:  "java",
		onlyTrial:   "java",
		configure:   configureZooKeeper,
		isLeader:    zookeeperIsLeader,
		args: func(nodes []*rig.Node, i int) []string {
			return slices.Concat(jvmFlags, []string{
				"-cp", debianClassPath("zookeeper", "slf4j-simple"), logOnlyErrors,
				"org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(nodes[i].Dir, zookeeperConfigFile),
			})
		},
	}
}

const zookeeperConfigFile = "zoo.cfg"

// configureZooKeeper writes the configuration and the ID of node i. The timeouts are those of
// ZooKeeper's sample configuration. The HTTP address of a node serves its leader election.
func configureZooKeeper(nodes []*rig.Node, i int) error {
	dir := nodes[i].Dir
	var config bytes.Buffer
	fmt.Fprintf(&config, "dataDir=%s\n", dir)
	config.WriteString("tickTime=2000\ninitLimit=10\nsyncLimit=5\nforceSync=yes\nadmin.enableServer=false\n")
	for j, n := range nodes {
		_, electionPort, err := net.SplitHostPort(n.HTTP)
		if err != nil {
			return err
		}
		fmt.Fprintf(&config, "server.%d=%s:%s;%s\n", j+1, n.Peer, electionPort, n.Client)
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, zookeeperConfigFile), config.Bytes(), 0o600),
		os.WriteFile(filepath.Join(dir, "myid"), fmt.Appendln(nil, i+1), 0o600))
}

// zookeeperIsLeader sends srvr, the only administrative command that is enabled by default.
func zookeeperIsLeader(ctx context.Context, n *rig.Node, _ int) (isLeader bool, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.Client)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return false, err
	}
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return false, err
	}
	response, err := io.ReadAll(conn)
	if err != nil {
		return false, err
	}
	status := string(response)
	isLeader = strings.Contains(status, "Mode: leader")
	if !isLeader && !strings.Contains(status, "Mode: follower") {
		return false, fmt.Errorf("node is not in a quorum: %q", status)
	}
	return isLeader, nil
}
