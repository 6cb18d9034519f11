package config

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/kuberecord"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// Node returns the validated node configuration and its certificates. Any error is a usage error.
func (c *Config) Node() (lockd.Config, *TLS, error) {
	cfg, err := c.ServerConfig()
	tls, tlsErr := OpenTLS(&c.Values, &cfg)
	err = errors.Join(err, tlsErr)
	if err == nil {
		err = UseSettingNames(cfg.Validate())
	}
	if err != nil {
		err = &exit.Error{Code: exit.Usage, Err: c.addSources(err), Hint: "see: lockd help serve"}
	}
	return cfg, tls, err
}

// addSources prefixes each line of err with the source of the setting that the line mentions.
func (c *Config) addSources(err error) error {
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		words := messageWord.FindAllString(line, -1)
		for _, s := range Settings() {
			mentioned := strings.HasPrefix(line, s.Key()) ||
				(strings.Contains(s.Key(), "_") && slices.Contains(words, s.Key()))
			if source := c.sources[s.Name]; mentioned && source != "" {
				lines[i] = source + ": " + line
				break
			}
		}
	}
	return errors.New(strings.Join(lines, "\n"))
}

// messageWord matches the words of an error message. A quoted value, a path and an address are one
// word each.
var messageWord = regexp.MustCompile(`"(\\.|[^"\\])*"|[^\s",;:()]+(:[^\s",;:()]+)*`)

// UseSettingNames replaces the lockd.Config field names in err with the keys of the settings. It
// does not change the user's values in the message, and returns nil if err is nil.
func UseSettingNames(err error) error {
	if err == nil {
		return nil
	}
	keys := map[string]string{"Memory": "dev", "HTTPPublicURLs": "http_public_url"}
	for _, s := range Settings() {
		var field strings.Builder
		for word := range strings.SplitSeq(s.Name, "-") {
			if word == "http" || word == "tls" {
				word = strings.ToUpper(word)
			}
			field.WriteString(strings.ToUpper(word[:1]) + word[1:])
		}
		keys[field.String()] = s.Key()
	}
	return errors.New(messageWord.ReplaceAllStringFunc(err.Error(), func(word string) string {
		return cmp.Or(keys[word], word)
	}))
}

// ServerConfig converts the settings to a lockd.Config, without loading certificates or calling
// Validate.
func (c *Config) ServerConfig() (lockd.Config, error) {
	cfg := c.Config
	cfg.Memory = c.Dev
	cfg.Limits.QueueBytes = int(c.MaxQueue)
	// For these two fields, lockd.Config treats 0 as the default.
	cfg.MinFree, cfg.DrainTimeout = cmp.Or(c.MinFree, 1), cmp.Or(c.DrainTimeout, 1)
	if c.Dev && c.sources["data-dir"] == "" {
		cfg.DataDir = ""
	}
	if !c.usesGossip() {
		cfg.ListenGossip = lockd.Off
	}
	if c.BootstrapRecord != "" {
		cfg.BootstrapRecord = kuberecord.New(kuberecord.InCluster(), c.BootstrapRecord)
	}
	var keyErr error
	cfg.GossipKey, keyErr = c.readGossipKey()
	errs := []error{keyErr, c.checkAccessFile()}
	if !c.Dev {
		errs = append(errs, CheckDataDirSupport())
	}
	for _, item := range c.InitialCluster {
		name, raft, ok := strings.Cut(item, "=")
		if !ok {
			errs = append(errs, fmt.Errorf("initial_cluster: invalid member %q (use NAME=HOST:PORT)", item))
			continue
		}
		cfg.InitialCluster = append(cfg.InitialCluster, lockd.Member{Name: name, Raft: raft})
	}
	if _, err := ParseLogLevel(c.LogLevel); err != nil {
		errs = append(errs, err)
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		errs = append(errs, fmt.Errorf("log_format: invalid format %q (use text or json)", c.LogFormat))
	}
	return cfg, errors.Join(errs...)
}

// RestrictsRemoteHTTP reports whether the HTTP port is meant for other hosts, but has no access
// rules by which it could serve them without a client certificate.
func (c *Config) RestrictsRemoteHTTP() bool {
	isPublished := netaddr.IsBeyondLoopback(c.ListenHTTP) || c.NoLoopbackTrust || len(c.HTTPPublicURLs) > 0
	isOpen := c.Insecure && c.TLSClientCA == ""
	return c.ListenHTTP != lockd.Off && isPublished && c.AccessFile == "" && !isOpen
}

// usesGossip reports whether the node listens for gossip.
func (c *Config) usesGossip() bool {
	discoversPeers := len(c.Join) > 0 || c.BootstrapExpect != 0
	return c.ListenGossip != lockd.Off && (discoversPeers || c.IsSet("listen-gossip"))
}

// ParseLogLevel parses the value of the log_level setting.
func ParseLogLevel(name string) (slog.Level, error) {
	levels := map[string]slog.Level{
		"debug":   slog.LevelDebug,
		"info":    slog.LevelInfo,
		"warn":    slog.LevelWarn,
		"warning": slog.LevelWarn,
		"error":   slog.LevelError,
	}
	level, ok := levels[name]
	if !ok {
		return 0, fmt.Errorf("log_level: invalid level %q (use debug, info, warn or error)", name)
	}
	return level, nil
}

// DiskThreads is the number of threads that a node adds to GOMAXPROCS, because a disk write
// occupies a thread until it completes.
const DiskThreads = 2
