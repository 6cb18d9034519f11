// Package nodeproject creates Node.js projects in which the lockd package is installed.
package nodeproject
