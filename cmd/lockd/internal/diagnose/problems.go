package diagnose

import (
	"fmt"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// A Problem is a known cause of failure, with its message and remedy.
// docs/reference/troubleshooting.md is generated from these texts.
type Problem struct {
	Code   int
	Format string // message format; %s is an address or a name
	Cause  string // explanation, for the documentation
	Remedy string // hint for the user
}

// Wrap returns the problem as an error about subject. If cause is not nil, it is appended to the
// message.
func (p *Problem) Wrap(subject string, cause error) error {
	err := fmt.Errorf(p.Format, subject)
	if cause != nil {
		err = fmt.Errorf("%w: %w", err, cause)
	}
	return &exit.Error{Code: p.Code, Err: &problemError{p, err}, Hint: p.Remedy}
}

// problemError records which Problem an error was created from.
type problemError struct {
	problem *Problem
	err     error
}

func (e *problemError) Error() string { return e.err.Error() }
func (e *problemError) Unwrap() error { return e.err }

const clientPortRemedy = "use the client port, which is 7400 unless listen_client is set: -e HOST:7400"

const remoteAdminRemedy = "run the command on the host of a node; " +
	"for remote use, start the nodes with --listen-http on a reachable address and --access-file FILE"

// Problems with an endpoint or its cluster.
var (
	NotListening = &Problem{
		Code:   exit.Unavailable,
		Format: "no node is listening on %s",
		Cause:  "The node is not running, is still loading its data, or listens only on loopback (the default).",
		Remedy: "is lockd running? Check with lockd health on that host\n" +
			"to select other nodes, use -e HOST:PORT,... or LOCKD_ENDPOINTS",
	}
	UnknownHost = &Problem{
		Code:   exit.Unavailable,
		Format: "cannot resolve %s",
		Cause:  "The host name is misspelled or missing from DNS.",
		Remedy: "check the spelling, or use the IP address",
	}
	Unreachable = &Problem{
		Code:   exit.Unavailable,
		Format: "%s is unreachable",
		Cause:  "The host is down, or a firewall or a missing route drops the packets.",
		Remedy: "allow TCP to that port, or select other nodes with -e",
	}
	IsHTTPPort = &Problem{
		Code:   exit.Unavailable,
		Format: "%s is an HTTP port, not the client port of a node",
		Cause:  "Port 7403 is for health checks and `--http`.",
		Remedy: clientPortRemedy,
	}
	NotClientPort = &Problem{
		Code:   exit.Unavailable,
		Format: "%s is not the client port of a node: the connection was closed immediately",
		Cause:  "The address is a Raft port (7401) or a gossip port (7402), or belongs to another service.",
		Remedy: clientPortRemedy,
	}
	TLSRequired = &Problem{
		Code:   exit.Unavailable,
		Format: "%s requires TLS",
		Cause:  "The node has a `tls_cert`, and the client is not configured for TLS.",
		Remedy: "pass the CA certificate with --cacert FILE, or set LOCKD_CACERT",
	}
	TLSUnsupported = &Problem{
		Code:   exit.Unavailable,
		Format: "%s does not support TLS",
		Cause:  "A flag or an environment variable enables TLS in the client, but the node has no certificate.",
		Remedy: "omit --tls, --cacert and --cert and unset LOCKD_TLS, LOCKD_CACERT and LOCKD_CERT, " +
			"or enable TLS on the node with --tls-cert",
	}
	UntrustedCA = &Problem{
		Code:   exit.Unavailable,
		Format: "the certificate of %s is signed by an untrusted CA",
		Cause:  "`--cacert` is missing or contains a different CA.",
		Remedy: "pass the CA that signed the node certificates with --cacert FILE",
	}
	WrongCertName = &Problem{
		Code:   exit.Unavailable,
		Format: "the certificate of %s is not valid for this address",
		Cause:  "The certificate does not include the host name or IP address of the endpoint.",
		Remedy: "connect with a name in the certificate, set --server-name NAME, " +
			"or issue a certificate for this address",
	}
	CertExpired = &Problem{
		Code:   exit.Unavailable,
		Format: "the certificate of %s has expired or is not yet valid",
		Cause:  "The certificate was not renewed, or a clock is wrong.",
		Remedy: "check the clocks, or replace the certificate file; the node reloads it automatically",
	}
	ClientCertExpired = &Problem{
		Code:   exit.Unavailable,
		Format: "%s rejected the client certificate, which has expired or is not yet valid",
		Cause:  "The certificate in `--cert` was not renewed, or a clock is wrong.",
		Remedy: "check the clocks, or replace the file in --cert; running clients reload it automatically",
	}
	ClientCertRequired = &Problem{
		Code:   exit.Unavailable,
		Format: "%s requires a client certificate",
		Cause:  "The node has a `tls_client_ca`, which enables mTLS.",
		Remedy: "pass --cert FILE and --key FILE, or set LOCKD_CERT and LOCKD_KEY; " +
			"to create them, run: lockd tls client NAME",
	}
	Unresponsive = &Problem{
		Code:   exit.Unavailable,
		Format: "%s accepts connections but does not respond",
		Cause: "The node has no cluster yet, as before `lockd cluster init`, or is paused or overloaded. " +
			"With TLS, the address may be an HTTP port.",
		Remedy: "on that host, run lockd health --ready to see what the node is waiting for, " +
			"and lockd doctor to check its resources",
	}
	NoLeader = &Problem{
		Code:   exit.Unavailable,
		Format: "the cluster has no leader%s",
		Cause: "The cluster has lost its quorum, or is electing a leader. The message lists the nodes that " +
			"responded. Locks can be granted and released again once a majority of the voters can reach each " +
			"other. No data is lost.",
		Remedy: "restart any unreachable nodes with their existing data\n" +
			"run lockd doctor on a running node to check its connections to the other Raft ports\n" +
			"to read possibly outdated state in the meantime, add --stale to lockd ls or lockd show",
	}
	Isolated = &Problem{
		Code:   exit.Unavailable,
		Format: "%s has no contact with the cluster's leader",
		Cause:  "The node was removed, or the leader cannot reach it.",
		Remedy: "select other nodes with -e; to find the cause, run lockd cluster status with only this endpoint",
	}
	Timeout = &Problem{
		Code:   exit.Unavailable,
		Format: "%s has a leader, but the request timed out",
		Cause: "The cluster is overloaded, its disks are slow, or it is electing a leader. " +
			"The node may also be unable to reach the leader's client port.",
		Remedy: "retry with a longer --timeout; run lockd doctor on a node to check its resources and connections",
	}
	NotHTTPPort = &Problem{
		Code:   exit.Unavailable,
		Format: "%s is not the HTTP port of a node",
		Cause:  "`--http` or `LOCKD_HTTP` points to another port or service.",
		Remedy: "use the HTTP port, which is 7403 unless listen_http is set: --http HOST:7403",
	}
	HTTPWithoutTLS = &Problem{
		Code:   exit.Unavailable,
		Format: "the HTTP port %s does not support TLS",
		Cause: "The command has TLS settings or an `https://` address, but the node has no certificate. A port on " +
			"loopback also has no TLS, unless the node has `--no-loopback-trust`.",
		Remedy: "use the address without https:// and omit the TLS flags, or enable TLS on the node",
	}
	HTTPNotListening = &Problem{
		Code:   exit.Unavailable,
		Format: "no node is listening for HTTP on %s",
		Cause: "The node is not running or is still loading its data. Its HTTP port may also be disabled, or listen " +
			"only on loopback (the default).",
		Remedy: "is lockd running? Pass the node's --listen-http address with --http",
	}
	HTTPOnLoopback = &Problem{
		Code:   exit.Unavailable,
		Format: "%s accepts admin requests only from its own host",
		Cause:  "The HTTP port listens on loopback, which is the default.",
		Remedy: remoteAdminRemedy,
	}
	LocalOnly = &Problem{
		Code:   exit.Failure,
		Format: "%s rejected the request",
		Cause: "The node has no access rules, so commands that make changes must connect from its own host " +
			"(loopback). `lockd doctor` has the same restriction.",
		Remedy: remoteAdminRemedy,
	}
	SecretInPlaintext = &Problem{
		Code:   exit.Failure,
		Format: "the request was not sent to %s: it contains a secret, and the connection is not encrypted",
		Cause: "The request has a credential or a gossip key, the node is on another host, " +
			"and the command has no TLS settings.",
		Remedy: "pass --cacert FILE or --tls; to send the secret in plaintext, pass --insecure",
	}
	HTTPOff = &Problem{
		Code:   exit.Unavailable,
		Format: "%s has no HTTP port",
		Cause:  "The node runs with `--listen-http off`.",
		Remedy: "select another node with -e, or restart this one with --listen-http ADDRESS",
	}
	WrongNode = &Problem{
		Code:   exit.Unavailable,
		Format: "%s is not in the same cluster as the endpoints",
		Cause:  "A proxy or a port mapping forwards the endpoint's HTTP address to the wrong node.",
		Remedy: "specify the node's HTTP port with --http HOST:PORT",
	}
	WaitingForCluster = &Problem{
		Code:   exit.Unavailable,
		Format: "%s does not respond, and its HTTP port was not found",
		Cause: "The node has not joined a cluster yet, or is paused or overloaded. A node responds on its client " +
			"port only after it has joined a cluster.",
		Remedy: "run the command on that host; if the HTTP port is not 7403, specify it with --http HOST:PORT",
	}
	ConflictingHTTP = &Problem{
		Code:   exit.Usage,
		Format: "LOCKD_HTTP does not match the endpoints%s",
		Cause: "`-e` selects one cluster, but the environment variable `LOCKD_HTTP` points to a node of another " +
			"cluster.",
		Remedy: "unset LOCKD_HTTP to use the endpoints, or pass --http HOST:PORT to use that node",
	}
	DifferentClusters = &Problem{
		Code:   exit.Failure,
		Format: "the endpoints belong to different clusters%s",
		Cause: "The endpoint list is wrong, a wiped node has created its own cluster, or a node of the old cluster " +
			"is still running after a restore. If both clusters have a leader, two clients can hold the same " +
			"lock at the same time.",
		Remedy: "correct the endpoints, " +
			"or stop the nodes of the wrong cluster, run lockd cluster reset-node for each and start them again\n" +
			"to work on one of the clusters, pass only its endpoints with -e",
	}
	Removed = &Problem{
		Code:   exit.Unavailable,
		Format: "this node was removed from its cluster",
		Cause: "The node was removed with `lockd cluster remove` or replaced by " +
			"[autopilot](membership.md#autopilot). " +
			"Recovering it would create a second cluster that grants the same locks.",
		Remedy: "stop the node and do not recover it; it can rejoin as a new node after: lockd cluster reset-node",
	}
	Embargo = &Problem{
		Code:   exit.Unavailable,
		Format: "%s was not granted: the cluster was restored and grants no locks yet",
		Cause: "The cluster is in the [embargo](recovery.md#grant-embargo) that follows a restore or recovery. " +
			"Unless `--wait` has set its length, it lasts until an operator ends it.",
		Remedy: "once all holders of the old cluster have stopped, an operator must run lockd cluster end-wait, " +
			"unless lockd status shows that the embargo ends soon",
	}
	NoResult = &Problem{
		Code:   exit.Unavailable,
		Format: "%s not acquired: the cluster did not respond in time",
		Cause: "The cluster was down or overloaded for longer than `--try` or `--wait` allows, so the command did " +
			"not run. If the cluster granted the request late and missed its cancellation, the lock stays held " +
			"until its TTL and any `--at-least` have passed. `lockd break` ends such a hold.",
		Remedy: "check the cluster with lockd status, or retry with a longer --timeout",
	}
	NoLongerHeld = &Problem{
		Code:   exit.NotAcquired,
		Format: "timed out waiting for %s (currently free)",
		Cause: "The holder released the lock just after the timeout, or the cluster is in the " +
			"[embargo](recovery.md#grant-embargo) that follows a restore.",
		Remedy: "retry; after a restore, lockd cluster status shows when locks will be granted again",
	}
)

// Problems lists all problems, in the order in which they are documented.
var Problems = []*Problem{
	NotListening,
	UnknownHost,
	Unreachable,
	Unresponsive,
	IsHTTPPort,
	NotClientPort,
	HTTPNotListening,
	NotHTTPPort,
	HTTPWithoutTLS,
	HTTPOnLoopback,
	LocalOnly,
	HTTPOff,
	WrongNode,
	WaitingForCluster,
	ConflictingHTTP,
	DifferentClusters,
	SecretInPlaintext,
	TLSRequired,
	TLSUnsupported,
	UntrustedCA,
	WrongCertName,
	CertExpired,
	ClientCertExpired,
	ClientCertRequired,
	NoLeader,
	Isolated,
	Removed,
	Timeout,
	Embargo,
	NoResult,
	NoLongerHeld,
}

// Hints for a certificate or credential that was sent and matches no identity.
const (
	UnknownCredentialHint = "the credential is not in the access rules: " +
		"check the file, or ask an administrator to add its hash to an identity"
	UnknownCertificateHint = "the client certificate is not in the access rules: " +
		"ask an administrator to add its name to an identity, reload the nodes, and check their tls_client_ca"
)
