// Package grouprestore restores a snapshot once for a group of nodes that all run the same command
// before every start, as the pods of a StatefulSet do in an init container.
//
// The nodes communicate through files in a shared directory. The first node of the group does the
// restore:
//
//  1. It verifies the snapshot, and waits until every other node runs the command too. No node of
//     the old cluster is running then. Up to here, no node's data has changed.
//  2. It waits until the other nodes have emptied their data directories.
//  3. It replaces its own data, and records that the restore is done. All nodes then start.
//
// Each node keeps a copy of that record, so the restore is not repeated after the loss of either
// the shared directory or all data directories.
package grouprestore
