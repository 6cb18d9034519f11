// Package config loads the settings of a node and converts them to a lockd.Config.
//
// Each setting can be given as a flag, an environment variable or a key in a YAML file, in that
// order of precedence. To add one, add an entry to [Settings] that points to its field of
// lockd.Config. A setting that needs a conversion also needs a field in [Values], and code in
// [Config.ServerConfig].
package config
