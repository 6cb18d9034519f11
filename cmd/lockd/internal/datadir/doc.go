// Package datadir supports the commands that write a node's data directory. It switches a command
// that root has started to the directory's owner. For "lockd snapshot restore" and "lockd cluster
// recover", it also has the flags and the messages about the new cluster and its embargo.
package datadir
