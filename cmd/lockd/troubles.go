package main

import (
	"fmt"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

// trouble is a message of the command line. docs/troubleshooting.md is made of the same texts.
type trouble struct {
	code   int
	says   string // what is wrong, about the address or name that stands for %s
	cause  string // how it comes to that, for the page
	remedy string // what to do next
	err    error  // of the client, which has a text of its own then
}

// about returns the trouble as an error about an address or a name. What the error beneath says is added if it helps.
func (t *trouble) about(what string, beneath error) error {
	err := fmt.Errorf(t.says, what)
	if beneath != nil {
		err = fmt.Errorf("%w: %w", err, beneath)
	}
	return &failure{code: t.code, err: err, hint: t.remedy, of: t}
}

const nameClientPort = "name the client port, 7400 unless listen_client says otherwise: -e HOST:7400"

const remoteAdmin = "run the command on the machine of a node; " +
	"for remote use, start the nodes with --listen-http on a reachable address and --access-file FILE"

// What is wrong with an endpoint.
var (
	nobodyListens = trouble{
		exitUnavailable, "%s refuses connections: nobody listens there",
		"No node runs there, or it still reads its disk, or it listens on loopback only, as by default.",
		"is lockd running there? See lockd health on that machine; to try it: lockd serve --dev\n" +
			"other nodes are named by -e HOST:PORT,... or LOCKD_ENDPOINTS", nil,
	}
	hostUnknown = trouble{
		exitUnavailable, "%s cannot be found: no name service knows the host", "The name is misspelt, or unknown to this machine's DNS.",
		"look at its spelling, or give the host's IP address", nil,
	}
	notReached = trouble{
		exitUnavailable, "%s cannot be reached", "The machine is down, or a firewall or a missing route drops the packets.",
		"open that port for TCP, or name other nodes with -e", nil,
	}
	httpPort = trouble{
		exitUnavailable, "%s is an HTTP port, not the client port of a node", "Port 7403 is for probes and `--http`.",
		nameClientPort, nil,
	}
	notClientPort = trouble{
		exitUnavailable, "%s is not the client port of a node: it ends the connection at once",
		"It is the port for Raft (7401) or gossip (7402), or not lockd.",
		nameClientPort, nil,
	}
	wantsTLS = trouble{
		exitUnavailable, "%s speaks TLS, and this command does not", "The node has a `tls_cert`.",
		"add --cacert FILE with the authority of the nodes' certificates, or set LOCKD_CACERT", nil,
	}
	speaksNoTLS = trouble{
		exitUnavailable, "%s speaks no TLS, and this command does", "A flag or a variable turned TLS on.",
		"leave out --tls, --cacert and --cert, and unset LOCKD_TLS, LOCKD_CACERT and LOCKD_CERT; or turn TLS on at the node: --tls-cert", nil,
	}
	otherAuthority = trouble{
		exitUnavailable, "%s shows a certificate of an authority that is not trusted", "`--cacert` names another authority, or none.",
		"--cacert FILE must hold the authority that signed the nodes' certificates", nil,
	}
	otherName = trouble{
		exitUnavailable, "%s shows a certificate that is not for this address", "The certificate does not list the name or IP address that you gave.",
		"use a name that it lists, say which one with --server-name NAME, or issue a certificate with this address", nil,
	}
	notValidNow = trouble{
		exitUnavailable, "%s shows a certificate that has expired, or is not valid yet", "It was not renewed, or a clock is wrong.",
		"replace the file: the node reads it by itself; and compare the clocks", nil,
	}
	wantsCertificate = trouble{
		exitUnavailable, "%s wants a certificate of the client", "The node has a `tls_client_ca`.",
		"add --cert FILE and --key FILE, or set LOCKD_CERT and LOCKD_KEY", nil,
	}
	silent = trouble{
		exitUnavailable, "%s takes connections and does not answer", "The node waits for the others of a new cluster, or is stopped or starved.",
		"on its machine, lockd health --ready says whom it waits for, and lockd doctor what slows it down", nil,
	}
	leaderless = trouble{
		exitUnavailable, "the cluster has no leader%s", "No majority of the voters runs and is connected. Nothing is granted or released meanwhile, and nothing is lost.",
		"start the nodes that are down: lockd status shows them; then see their logs, and whether they reach each other's Raft ports", nil,
	}
	cutOff = trouble{
		exitUnavailable, "%s knows no leader, though the cluster has one", "The node was removed, or the leader cannot reach it.",
		"select other nodes with -e; lockd cluster status with only this endpoint shows the reason", nil,
	}
	tooSlow = trouble{
		exitUnavailable, "%s is healthy, and did not answer this in time", "The cluster is overloaded, its disks are slow, or it is electing a leader.",
		"try again, with a longer --timeout; on a node, lockd doctor says what slows it down", nil,
	}
	notHTTPPort = trouble{
		exitUnavailable, "%s is not the HTTP port of a node", "`--http` and `LOCKD_HTTP` name the port for probes and operators.",
		"name the HTTP port, 7403 unless listen_http says otherwise: --http HOST:7403", nil,
	}
	httpSpeaksNoTLS = trouble{
		exitUnavailable, "the HTTP port %s speaks no TLS", "The port is on loopback, or the node has no access rules.",
		"write --http HOST:7403, without https://", nil,
	}
	noHTTPPort = trouble{
		exitUnavailable, "%s refuses connections: no node has its HTTP port there", "No node runs there, or it still reads its disk, or its HTTP port is on loopback, as by default, or off.",
		"is lockd running there? --http names the HTTP port of a node (its --listen-http)", nil,
	}
	httpOnLoopback = trouble{
		exitUnavailable, "%s accepts admin requests on its own machine only",
		"The HTTP port listens on loopback, which is the default.",
		remoteAdmin, nil,
	}
	localOnly = trouble{
		exitFailure, "%s rejected the request",
		"Without access rules, the HTTP port accepts changes and `lockd doctor` over loopback only.",
		remoteAdmin, nil,
	}
	keyInPlaintext = trouble{
		exitFailure, "the key was not sent to %s: the connection is not encrypted",
		"The node is on another machine. Its HTTP port uses TLS only if it has a certificate and access rules.",
		"run the command on the machine of a node; to send the key unencrypted, pass --http HOST:PORT", nil,
	}
	httpOff = trouble{
		exitUnavailable, "%s has no HTTP port", "The node runs with `--listen-http off`.",
		"select another node with -e, or restart this one with --listen-http ADDRESS", nil,
	}
	httpNotReported = trouble{
		exitUnavailable, "%s does not report its HTTP port, and the default port is unusable",
		"The node runs release 0.2.0 or earlier, and its HTTP port is on loopback or is not 7403.",
		"run the command on the machine of a node, or name the port with --http HOST:PORT", nil,
	}
	otherNode = trouble{
		exitUnavailable, "%s does not belong to the endpoints",
		"A proxy or a port mapping leads to another node.",
		"name the node's HTTP port with --http HOST:PORT", nil,
	}
	waitsForCluster = trouble{
		exitUnavailable, "%s does not respond, and its HTTP port was not found",
		"A node does not respond on its client port until it has a cluster. It may also be paused or overloaded.",
		"run the command on that machine; if the HTTP port is not 7403, name it with --http HOST:PORT", nil,
	}
	conflictingHTTP = trouble{
		exitUsage, "LOCKD_HTTP does not match the endpoints%s",
		"`-e` is on the command line, and the inherited `LOCKD_HTTP` names a node of another cluster.",
		"unset LOCKD_HTTP to use the endpoints, or pass --http HOST:PORT to use that node", nil,
	}
	differentClusters = trouble{
		exitFailure, "the endpoints belong to different clusters%s",
		"The list is wrong, a wiped node has created its own cluster, or a node from before a restore is running. " +
			"Two clusters with a leader can grant the same lock.",
		"correct the endpoints, or stop the nodes of the wrong cluster and start them with empty data directories\n" +
			"to work on one of the clusters, pass only its endpoints with -e", nil,
	}
	removed = trouble{
		exitUnavailable, lockd.Removed,
		"Somebody ran `lockd cluster remove`, or the leader replaced it. To recover it would make a second cluster, and two could hold one lock.",
		"stop it, and do not recover it; with an empty directory it can come back as a new node", nil,
	}
	restored = trouble{
		exitUnavailable, "%s is not granted: the cluster was restored, and grants nothing yet", "Holders of the old cluster must notice first that their locks are gone.",
		"lockd status shows the remaining time; if all old holders have stopped, lockd cluster end-wait ends it", nil,
	}
	freeAgain = trouble{
		exitNotAcquired, "%s was not acquired in time, and nobody holds it now", "It was just released, or the cluster was restored and grants nothing yet.",
		"try again; after a restore, lockd cluster status says how long it grants nothing", nil,
	}
)

// foundTroubles lists those that are found out, in the order of the page.
var foundTroubles = []*trouble{
	&nobodyListens, &hostUnknown, &notReached, &silent, &httpPort, &notClientPort, &noHTTPPort, &notHTTPPort, &httpSpeaksNoTLS,
	&httpOnLoopback, &localOnly, &httpOff, &httpNotReported, &otherNode, &waitsForCluster, &conflictingHTTP,
	&differentClusters, &keyInPlaintext,
	&wantsTLS, &speaksNoTLS, &otherAuthority, &otherName, &notValidNow, &wantsCertificate,
	&leaderless, &cutOff, &removed, &tooSlow, &restored, &freeAgain,
}

// toldTroubles lists those that a client tells. The first whose error fits counts.
var toldTroubles = func() (all []*trouble) {
	for _, t := range apitypes.Troubles {
		all = append(all, &trouble{t.Exit, "", t.Cause, t.Remedy, t.Err})
	}
	return all
}()
