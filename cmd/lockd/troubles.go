package main

import (
	"fmt"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

// A Problem is a known cause of failure, with its message and remedy. docs/troubleshooting.md is
// generated from these texts.
type trouble struct {
	code   int
	says   string // message format; %s is an address or a name
	cause  string // explanation, for the documentation
	remedy string // hint for the user
	err    error  // of the client, which has a text of its own then
}

// Wrap returns the problem as an error about subject. If cause is not nil, it is appended to the
// message.
func (t *trouble) about(subject string, cause error) error {
	err := fmt.Errorf(t.says, subject)
	if cause != nil {
		err = fmt.Errorf("%w: %w", err, cause)
	}
	return &failure{code: t.code, err: err, hint: t.remedy, of: t}
}

const clientPortRemedy = "use the client port, which is 7400 unless listen_client is set: -e HOST:7400"

const remoteAdminRemedy = "run the command on the host of a node; " +
	"for remote use, start the nodes with --listen-http on a reachable address and --access-file FILE"

// Problems with an endpoint or its cluster.
var (
	nobodyListens = trouble{
		exitUnavailable, "no node is listening on %s",
		"The node is not running, is still loading its data, or listens only on loopback (the default).",
		"is lockd running? Check with lockd health on that host, or start a test node with lockd serve --dev\n" +
			"to select other nodes, use -e HOST:PORT,... or LOCKD_ENDPOINTS", nil,
	}
	hostUnknown = trouble{
		exitUnavailable, "cannot resolve %s", "The host name is misspelled or missing from DNS.",
		"check the spelling, or use the IP address", nil,
	}
	notReached = trouble{
		exitUnavailable, "%s is unreachable", "The host is down, or a firewall or a missing route drops the packets.",
		"allow TCP to that port, or select other nodes with -e", nil,
	}
	httpPort = trouble{
		exitUnavailable,
		"%s is an HTTP port, not the client port of a node",
		"Port 7403 is for health checks and `--http`.",
		clientPortRemedy,
		nil,
	}
	notClientPort = trouble{
		exitUnavailable, "%s is not the client port of a node: the connection was closed immediately",
		"The address is a Raft port (7401) or a gossip port (7402), or belongs to another service.",
		clientPortRemedy, nil,
	}
	wantsTLS = trouble{
		exitUnavailable, "%s requires TLS", "The node has a `tls_cert`, and the client is not configured for TLS.",
		"pass the CA certificate with --cacert FILE, or set LOCKD_CACERT", nil,
	}
	speaksNoTLS = trouble{
		exitUnavailable,
		"%s does not support TLS",
		"A flag or an environment variable enables TLS in the client, but the node has no certificate.",
		"omit --tls, --cacert and --cert and unset LOCKD_TLS, LOCKD_CACERT and LOCKD_CERT, or enable TLS on the node with --tls-cert",
		nil,
	}
	otherAuthority = trouble{
		exitUnavailable,
		"the certificate of %s is signed by an untrusted CA",
		"`--cacert` is missing or contains a different CA.",
		"pass the CA that signed the node certificates with --cacert FILE",
		nil,
	}
	otherName = trouble{
		exitUnavailable,
		"the certificate of %s is not valid for this address",
		"The certificate does not include the host name or IP address of the endpoint.",
		"connect with a name in the certificate, set --server-name NAME, or issue a certificate for this address",
		nil,
	}
	notValidNow = trouble{
		exitUnavailable,
		"the certificate of %s has expired or is not yet valid",
		"The certificate was not renewed, or a clock is wrong.",
		"check the clocks, or replace the certificate file; the node reloads it automatically",
		nil,
	}
	wantsCertificate = trouble{
		exitUnavailable, "%s requires a client certificate", "The node has a `tls_client_ca`, which enables mTLS.",
		"pass --cert FILE and --key FILE, or set LOCKD_CERT and LOCKD_KEY", nil,
	}
	silent = trouble{
		exitUnavailable,
		"%s accepts connections but does not respond",
		"The node is waiting for the other members of a new cluster, or is paused or overloaded.",
		"on that host, run lockd health --ready to see what the node is waiting for, and lockd doctor to check its resources",
		nil,
	}
	leaderless = trouble{
		exitUnavailable,
		"the cluster has no leader%s",
		"The cluster has lost its quorum. No locks are granted or released until it returns, and no data is lost.",
		"start the nodes that lockd status reports as unreachable; check their logs and the connectivity between their Raft ports",
		nil,
	}
	cutOff = trouble{
		exitUnavailable,
		"%s has no contact with the cluster's leader",
		"The node was removed, or the leader cannot reach it.",
		"select other nodes with -e; to find the cause, run lockd cluster status with only this endpoint",
		nil,
	}
	tooSlow = trouble{
		exitUnavailable,
		"%s is healthy, but the request timed out",
		"The cluster is overloaded, its disks are slow, or it is electing a leader.",
		"retry with a longer --timeout; run lockd doctor on a node to check its resources",
		nil,
	}
	notHTTPPort = trouble{
		exitUnavailable,
		"%s is not the HTTP port of a node",
		"`--http` or `LOCKD_HTTP` points to another port or service.",
		"use the HTTP port, which is 7403 unless listen_http is set: --http HOST:7403",
		nil,
	}
	httpSpeaksNoTLS = trouble{
		exitUnavailable,
		"the HTTP port %s does not support TLS",
		"The port is on loopback, or the node has no access rules.",
		"use --http HOST:7403 without https://",
		nil,
	}
	noHTTPPort = trouble{
		exitUnavailable,
		"no node is listening for HTTP on %s",
		"The node is not running or is still loading its data, or its HTTP port is off or on loopback (the default).",
		"is lockd running? Pass the node's --listen-http address with --http",
		nil,
	}
	httpOnLoopback = trouble{
		exitUnavailable, "%s accepts admin requests only from its own host",
		"The HTTP port listens on loopback, which is the default.",
		remoteAdminRemedy, nil,
	}
	localOnly = trouble{
		exitFailure, "%s rejected the request",
		"Without access rules, the HTTP port accepts changes and `lockd doctor` over loopback only.",
		remoteAdminRemedy, nil,
	}
	keyInPlaintext = trouble{
		exitFailure, "the key was not sent to %s: the connection is not encrypted",
		"The node is on another host. Its HTTP port uses TLS only if it has a certificate and access rules.",
		"run the command on the host of a node; to send the key unencrypted, pass --http HOST:PORT", nil,
	}
	httpOff = trouble{
		exitUnavailable, "%s has no HTTP port", "The node runs with `--listen-http off`.",
		"select another node with -e, or restart this one with --listen-http ADDRESS", nil,
	}
	httpNotReported = trouble{
		exitUnavailable, "%s does not report its HTTP port, and the default port is unusable",
		"The node runs release 0.2.0 or earlier, and its HTTP port is on loopback or is not 7403.",
		"run the command on the host of a node, or specify the port with --http HOST:PORT", nil,
	}
	otherNode = trouble{
		exitUnavailable, "%s does not belong to the endpoints",
		"A proxy or a port mapping leads to another node.",
		"specify the node's HTTP port with --http HOST:PORT", nil,
	}
	waitsForCluster = trouble{
		exitUnavailable, "%s does not respond, and its HTTP port was not found",
		"A node does not respond on its client port until it has a cluster. It may also be paused or overloaded.",
		"run the command on that host; if the HTTP port is not 7403, specify it with --http HOST:PORT", nil,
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
		exitUnavailable,
		lockd.Removed,
		"The node was removed with `lockd cluster remove` or replaced by autopilot. Recovering it would create a second cluster that grants the same locks.",
		"stop the node and do not recover it; it can rejoin as a new node with an empty data directory",
		nil,
	}
	restored = trouble{
		exitUnavailable,
		"%s was not granted: the cluster was restored and grants no locks yet",
		"The locks of the old cluster must expire first.",
		"lockd status shows the remaining time; if all old holders have stopped, lockd cluster end-wait ends it",
		nil,
	}
	freeAgain = trouble{
		exitNotAcquired,
		"%s was not acquired in time, but is not held now",
		"The lock was just released, or the cluster was restored and grants no locks yet.",
		"retry; after a restore, lockd cluster status shows the remaining wait",
		nil,
	}
)

// Problems lists all problems, in the order in which they are documented.
var foundTroubles = []*trouble{
	&nobodyListens,
	&hostUnknown,
	&notReached,
	&silent,
	&httpPort,
	&notClientPort,
	&noHTTPPort,
	&notHTTPPort,
	&httpSpeaksNoTLS,
	&httpOnLoopback,
	&localOnly,
	&httpOff,
	&httpNotReported,
	&otherNode,
	&waitsForCluster,
	&conflictingHTTP,
	&differentClusters,
	&keyInPlaintext,
	&wantsTLS,
	&speaksNoTLS,
	&otherAuthority,
	&otherName,
	&notValidNow,
	&wantsCertificate,
	&leaderless,
	&cutOff,
	&removed,
	&tooSlow,
	&restored,
	&freeAgain,
}

// toldTroubles lists those that a client tells. The first whose error fits counts.
var toldTroubles = func() (all []*trouble) {
	for _, t := range apitypes.Troubles {
		all = append(all, &trouble{t.Exit, "", t.Cause, t.Remedy, t.Err})
	}
	return all
}()
