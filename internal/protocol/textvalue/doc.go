// Package textvalue parses the durations, sizes, counts and booleans that users write in flags,
// settings, access rules and HTTP parameters. It also formats durations, checks identities, and
// quotes values for suggested commands.
package textvalue
