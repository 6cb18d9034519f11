// Package operator tests the procedures of the operations manual in random order.
//
// A seed selects a deployment and a sequence of procedures, which run against real nodes on an
// in-memory network and on fake time. Config files are often outdated, and a node that exits is
// restarted, as under systemd. The test checks these invariants:
//
//   - No endpoint grants a lock that is held, and tokens never decrease.
//   - No acknowledged lease is lost, unless the backup or every survivor lacked it.
//   - The cluster serves requests while a majority of its machines is healthy.
//   - Every node can restart, except one that has reported lost writes, which never runs again.
//   - Autopilot never lowers fault tolerance, and never removes or demotes a healthy node.
//   - A successful backup contains every grant that was acknowledged before the backup started.
//   - A health check fails on a node outside the cluster, and while a member is down.
//   - After a CA is replaced and the documented checks pass, its certificates are rejected.
//   - Leadership settles on a preferred voter, and the history survives the replacement of nodes.
//
// Every procedure must also complete. The package contains only tests.
package operator
