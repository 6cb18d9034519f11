// Package snapshotcmd implements "lockd snapshot", which saves, inspects and restores backups.
package snapshotcmd
