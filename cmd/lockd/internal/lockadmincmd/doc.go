// Package lockadmincmd implements the commands that change a lock that other clients use: "lockd
// break" and "lockd slots".
package lockadmincmd
