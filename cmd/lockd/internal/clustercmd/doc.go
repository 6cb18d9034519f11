// Package clustercmd implements the commands that examine or change the nodes of a cluster: "lockd
// cluster", "keyring", "status", "health" and "doctor". Package doctor has the checks, and package
// adminclient selects the node that receives a request.
package clustercmd
