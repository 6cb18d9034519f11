// Package accesscmd implements "lockd access", which creates credentials, checks access rules and
// reports the usage of quotas.
package accesscmd
