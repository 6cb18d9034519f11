// Package service provides the parts that the long-running commands "lockd serve" and "lockd
// gateway" share.
package service
