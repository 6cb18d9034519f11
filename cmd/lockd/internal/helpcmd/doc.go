// Package helpcmd implements the commands that describe the program: "lockd completion", "man" and
// "version". Package command handles "lockd help", and package help has the templates.
package helpcmd
