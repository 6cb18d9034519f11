// Package snapfile stores snapshots in files, and maintains a directory of scheduled backups.
//
// In such a directory, a snapshot is removed only if enough verified snapshots supersede it. One
// snapshot supersedes another if both belong to the same cluster incarnation and it has the higher
// log index. The time in the file name only breaks ties. Therefore:
//
//   - A wrong clock cannot cause the removal of the most recent state.
//   - A cluster that was created by accident cannot displace the backups of the real cluster, nor
//     can a cluster whose disks were reverted displace the backups of its later state.
//   - Concurrent runs need no lock. All runs use the same total order, so no run removes a file
//     that is among the first N verified files in that order.
package snapfile
