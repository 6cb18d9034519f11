// Package kuberecord lets the pods of the StatefulSet NAME create their cluster and its Secrets at
// most once. It implements lockd.BootstrapRecord with two ConfigMaps:
//
//   - NAME-bootstrap, the permit, is part of the manifests and contains the number of nodes. It is
//     void if the StatefulSet or its Service is older, because that installation may have had a
//     cluster before its pods kept a record.
//   - NAME-created, the record, is written by the pods. It is not part of the manifests, so an
//     uninstall, a rollback or a prune does not remove it, and a sync does not reset it.
//
// The Secrets are not part of the manifests either:
//
//   - NAME-generated has all keys and credentials, so that one write creates a consistent set.
//   - NAME-client is derived from it, and has the CA's certificate and the clients' credential.
//   - NAME-generated-gossip replaces both if the installation lacks only a gossip key.
//
// The pods write these objects with server-side apply. RBAC can restrict that request to one name,
// unlike a POST, and a conflict between field managers makes the write atomic.
//
// The package also writes the EndpointSlice with which a Service follows the leader of an election.
// See [Route].
package kuberecord
