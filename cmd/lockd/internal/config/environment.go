package config

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// An Environment is the environment of a node that another process, such as systemd, starts.
type Environment struct {
	Dir       string // working directory; empty for that of this process
	Variables map[string]Variable
}

// A Variable is the value of an environment variable, and the file that sets it.
type Variable struct{ Value, Source string }

// Get returns the value of a variable, or "" if it is not set.
func (e Environment) Get(name string) string { return e.Variables[name].Value }

// Load is like the function [Load], but also reads the variables for which the command has no flag.
// The variables of this process take precedence over those of e. flags may be nil.
func (e Environment) Load(flags FlagSet, onCommandLine func(name string) bool) (*Config, error) {
	file := cmp.Or(os.Getenv("LOCKD_CONFIG"), e.resolve(e.Get("LOCKD_CONFIG")))
	return load(file, func(c *Config) []error {
		c.environment = e
		errs := c.readVariables(e)
		for _, path := range []*string{
			&c.DataDir, &c.TLSCert, &c.TLSKey, &c.TLSCA, &c.TLSClientCA, &c.AccessFile, &c.GossipKeyFile,
		} {
			*path = e.resolve(*path)
		}
		if flags != nil {
			errs = append(errs, c.readFlags(flags, onCommandLine)...)
		}
		return errs
	})
}

// TelemetryEnv returns the node's OTEL_* variables. Those of this process take precedence.
func (c *Config) TelemetryEnv() map[string]string {
	vars := map[string]string{}
	for name, variable := range c.environment.Variables {
		vars[name] = variable.Value
	}
	for _, pair := range os.Environ() {
		if name, value, _ := strings.Cut(pair, "="); value != "" {
			vars[name] = value
		}
	}
	maps.DeleteFunc(vars, func(name, _ string) bool { return !strings.HasPrefix(name, "OTEL_") })
	return vars
}

// resolve returns the path at which this process finds a file of the node.
func (e Environment) resolve(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(e.Dir, path)
}

func (c *Config) readVariables(e Environment) (errs []error) {
	for _, s := range Settings() {
		name := s.EnvVar()
		value, source := os.Getenv(name), name
		// An operator's shell may set LOCKD_INSECURE for clients. That must not hide its absence in a unit.
		if value == "" || (s.Name == "insecure" && e.Variables != nil) {
			value, source = e.Get(name), name+" in "+e.Variables[name].Source
		}
		if value == "" {
			continue
		}
		c.sources[s.Name] = source
		if err := c.set(s, value); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", source, err))
		}
	}
	return errs
}
