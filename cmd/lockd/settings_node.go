package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"

	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// Node returns the validated node configuration and its certificates. Any error is a usage error.
func (l *loaded) node() (lockd.Config, *nodeTLS, error) {
	config, err := l.config()
	var tls *nodeTLS
	if err == nil {
		tls, err = openTLS(&l.settings, &config)
	}
	if err == nil {
		err = config.Validate()
	}
	if err != nil {
		err = &failure{code: exitUsage, err: l.addSources(asWritten(err)), hint: "see: lockd help serve"}
	}
	return config, tls, err
}

// addSources prefixes each line of err with the source of the setting that the line mentions.
func (l *loaded) addSources(err error) error {
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		for _, s := range everySetting() {
			mentioned := strings.HasPrefix(line, s.key()) || strings.Contains(s.key(), "_") &&
				strings.Contains(line, s.key())
			if source := l.sources[s.name]; mentioned && source != "" {
				lines[i] = source + ": " + line
				break
			}
		}
	}
	return errors.New(strings.Join(lines, "\n"))
}

// UseSettingNames replaces the lockd.Config field names in err with the keys of the settings.
func asWritten(err error) error {
	message := err.Error()
	for _, s := range everySetting() {
		var field strings.Builder
		for word := range strings.SplitSeq(s.name, "-") {
			if word == "http" || word == "tls" {
				word = strings.ToUpper(word)
			}
			field.WriteString(strings.ToUpper(word[:1]) + word[1:])
		}
		message = regexp.MustCompile(`\b`+field.String()+`\b`).ReplaceAllString(message, s.key())
	}
	return errors.New(strings.ReplaceAll(message, "Memory", "dev"))
}

// ServerConfig converts the settings to a lockd.Config, without loading certificates or calling
// Validate.
func (l *loaded) config() (lockd.Config, error) {
	c := lockd.Config{
		Name:             l.Name,
		ClusterName:      l.ClusterName,
		DataDir:          l.DataDir,
		Memory:           l.Dev,
		ListenClient:     l.ListenClient,
		ListenRaft:       l.ListenRaft,
		ListenHTTP:       l.ListenHTTP,
		AdvertiseClient:  l.AdvertiseClient,
		AdvertiseRaft:    l.AdvertiseRaft,
		Join:             l.Join,
		BootstrapExpect:  l.BootstrapExpect,
		NonVoter:         l.NonVoter,
		DeclaredSize:     l.DeclaredSize,
		ReplaceAfter:     l.ReplaceAfter,
		LeaveOnTerminate: l.LeaveOnTerminate,
		Zone:             l.Zone,
		ListenGossip:     l.ListenGossip,
		AdvertiseGossip:  l.AdvertiseGossip,
		GossipProfile:    membership.Profile(l.GossipProfile),
		Pprof:            l.Pprof,
		LockClasses:      l.LockClasses,
		MinFree: cmp.Or(uint64(l.MinFree),
			1),
		TokenFloor:        l.TokenFloor,
		NoWait:            l.NoWait,
		AccessFile:        l.AccessFile,
		NoLoopbackTrust:   l.NoLoopbackTrust,
		TLSMode:           lockd.TLSMode(l.TLSMode),
		MaxClusterVersion: l.MaxClusterVersion,
		MaxState:          uint64(l.MaxState),
		DrainTimeout: cmp.Or(
			l.DrainTimeout,
			1,
		),
		Heartbeat:       l.Heartbeat,
		ElectionTimeout: l.ElectionTimeout,
		NoFailureHints:  l.NoFailureHints,
		Relay:           lockd.Relay(l.Relay),
		Limits: lockd.Limits{
			Connections:  l.MaxConnections,
			InFlight:     l.MaxInFlight,
			QueueBytes:   int(l.MaxQueue),
			HelloTimeout: l.HelloTimeout,
			WriteTimeout: l.WriteTimeout,
			BodyTimeout:  l.BodyTimeout,
			IdleTimeout:  l.IdleTimeout,
		},
	}
	if l.Dev && l.sources["data-dir"] == "" {
		c.DataDir = ""
	}
	if len(l.Join) == 0 && l.BootstrapExpect == 0 && l.sources["listen-gossip"] == "" {
		c.ListenGossip = lockd.Off
	}
	var errs []error
	if !l.Dev {
		errs = append(errs, checkDataDirSupport())
	}
	if l.GossipKeyFile != "" {
		key, err := textfile.Read(l.GossipKeyFile)
		if err != nil {
			errs = append(errs, fmt.Errorf("gossip_key_file: %w", err))
		}
		c.GossipKey = strings.TrimSpace(string(key))
	}
	if l.AccessFile != "" {
		if _, err := access.Open(l.AccessFile); err != nil {
			errs = append(errs, fmt.Errorf("access_file: %w", err))
		}
	}
	for _, item := range l.InitialCluster {
		name, raft, ok := strings.Cut(item, "=")
		if !ok {
			errs = append(errs, fmt.Errorf("initial_cluster: invalid member %q (use NAME=HOST:PORT)", item))
			continue
		}
		c.InitialCluster = append(c.InitialCluster, lockd.Member{Name: name, Raft: raft})
	}
	if _, err := parseLevel(l.LogLevel); err != nil {
		errs = append(errs, err)
	}
	if l.LogFormat != "text" && l.LogFormat != "json" {
		errs = append(errs, fmt.Errorf("log_format: invalid format %q (use text or json)", l.LogFormat))
	}
	return c, errors.Join(errs...)
}

func parseLevel(name string) (slog.Level, error) {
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
