// Package localnode finds the local node and loads its settings. That is the node that a command's
// flags and variables select, and otherwise the node of the systemd unit, which package installed
// reads.
//
// Its settings only replace defaults, and only defaults that are not in use: a process at the
// default address, or an existing default data directory, remains the target.
package localnode
