// Package config loads the settings of a node and converts them to a lockd.Config.
//
// Each setting can be given as a flag, an environment variable or a key in a YAML file, in that
// order of precedence. To add one, add a field to [Values] and an entry to [Settings], and use the
// field in [Config.ServerConfig].
package config
