// Package servecmd implements "lockd serve", which runs a node and reloads its settings. Package
// config defines those settings.
package servecmd
