package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// Values holds the value of every node setting. Settings describes the fields.
type settings struct {
	Dev            bool
	Name           string
	ClusterName    string
	DataDir        string
	InitialCluster []string

	Join              []string
	BootstrapExpect   int
	NonVoter          bool
	DeclaredSize      int
	MaxClusterVersion uint64
	MaxState          size
	ReplaceAfter      time.Duration
	LeaveOnTerminate  bool
	Zone              string

	ListenClient, ListenRaft, ListenGossip, ListenHTTP string
	AdvertiseClient, AdvertiseRaft, AdvertiseGossip    string
	GossipKeyFile, GossipProfile                       string

	TLSCert, TLSKey, TLSCA, TLSClientCA string
	TLSMode                             string
	AccessFile                          string
	NoLoopbackTrust                     bool

	LogLevel, LogFormat string
	Audit               string
	Pprof               bool
	LockClasses         []string

	MinFree         size
	TokenFloor      uint64
	NoWait          bool
	DrainTimeout    time.Duration
	Heartbeat       time.Duration
	ElectionTimeout time.Duration
	NoFailureHints  bool
	Relay           string

	MaxConnections, MaxInFlight                          int
	MaxQueue                                             size
	HelloTimeout, WriteTimeout, BodyTimeout, IdleTimeout time.Duration
}

const defaultDataDir = "lockd-data"

func defaultSettings() *settings {
	return &settings{
		Name:            lockd.DefaultName,
		ClusterName:     lockd.DefaultClusterName,
		DataDir:         defaultDataDir,
		ListenClient:    lockd.DefaultListenClient,
		ListenRaft:      lockd.DefaultListenRaft,
		ListenHTTP:      lockd.DefaultListenHTTP,
		LogLevel:        "info",
		LogFormat:       "text",
		TLSMode:         string(lockd.TLSRequire),
		ListenGossip:    lockd.DefaultListenGossip,
		GossipProfile:   string(membership.Default),
		ReplaceAfter:    lockd.DefaultReplaceAfter,
		MinFree:         lockd.DefaultMinFree,
		DrainTimeout:    lockd.DefaultDrainTimeout,
		Heartbeat:       lockd.DefaultHeartbeat,
		ElectionTimeout: lockd.DefaultElection,
		Relay:           string(lockd.RelayAuto),
		MaxConnections:  20_000,
		MaxInFlight:     1024,
		MaxQueue:        4 << 20,
		HelloTimeout:    5 * time.Second,
		WriteTimeout:    10 * time.Second,
		BodyTimeout:     10 * time.Second,
		IdleTimeout:     30 * time.Minute,
	}
}

// A Setting describes one node setting. The setting "a-name" is the flag --a-name, the environment
// variable LOCKD_A_NAME, and the key a_name in the configuration file.
type setting struct {
	name, category, usage string
	reloaded              bool // takes effect on SIGHUP
	field                 func(*settings) any
}

func (s *setting) key() string      { return strings.ReplaceAll(s.name, "-", "_") }
func (s *setting) variable() string { return "LOCKD_" + strings.ToUpper(s.key()) }

const (
	categoryMembership    = "Membership"
	categoryNetwork       = "Network"
	categoryTLS           = "TLS and access"
	categoryObservability = "Logs and metrics"
	categoryTuning        = "Tuning"
)

// Settings returns all settings, in the order in which they are documented.
func everySetting() []setting { return append(clusterSettings(), operationSettings()...) }

// clusterSettings lists the settings for identity, membership, addresses and security.
func clusterSettings() []setting {
	return []setting{
		{"dev", "", "Run a single in-memory node for development", false, func(s *settings) any { return &s.Dev }},
		{"name", "", "Node `NAME`, unique within the cluster", false, func(s *settings) any { return &s.Name }},
		{"cluster-name", "", "Cluster `NAME`", false, func(s *settings) any { return &s.ClusterName }},
		{"data-dir", "", "Data `DIRECTORY`", false, func(s *settings) any { return &s.DataDir }},
		{
			"initial-cluster",
			"",
			"Raft addresses of all initial members, `NAME=HOST:PORT`,...; must be the same on every node",
			false,
			func(s *settings) any { return &s.InitialCluster },
		},

		{
			"join",
			categoryMembership,
			"Gossip addresses of other nodes, `SEED`,...: host:port, dns+host:port, srv+name or file:///path",
			false,
			func(s *settings) any { return &s.Join },
		},
		{
			"bootstrap-expect",
			categoryMembership,
			"Bootstrap a cluster once exactly `N` nodes with this setting have discovered each other",
			false,
			func(s *settings) any { return &s.BootstrapExpect },
		},
		{
			"non-voter",
			categoryMembership,
			"Remain a learner, which serves reads and forwards writes but does not vote",
			false,
			func(s *settings) any { return &s.NonVoter },
		},
		{
			"max-cluster-version",
			categoryMembership,
			"Limit the cluster version to `N`, to allow a rollback; 0 means no limit",
			false,
			func(s *settings) any { return &s.MaxClusterVersion },
		},
		{
			"declared-size",
			categoryMembership,
			"Maintain `N` voters by replacing dead ones with learners; 0 disables replacement",
			false,
			func(s *settings) any { return &s.DeclaredSize },
		},
		{
			"replace-after",
			categoryMembership,
			"Consider a voter dead after `DURATION` without contact",
			false,
			func(s *settings) any { return &s.ReplaceAfter },
		},
		{
			"leave-on-terminate",
			categoryMembership,
			"Leave the cluster permanently on graceful shutdown",
			false,
			func(s *settings) any { return &s.LeaveOnTerminate },
		},
		{
			"zone",
			categoryMembership,
			"Zone or site `NAME`, shown by lockd cluster members",
			false,
			func(s *settings) any { return &s.Zone },
		},
		{
			"listen-gossip",
			categoryMembership,
			"Gossip listen `ADDRESS` (UDP and TCP), or off; used with --join and --bootstrap-expect",
			false,
			func(s *settings) any { return &s.ListenGossip },
		},
		{
			"advertise-gossip",
			categoryMembership,
			"Gossip `ADDRESS` to advertise to other nodes, as IP:port",
			false,
			func(s *settings) any { return &s.AdvertiseGossip },
		},
		{
			"gossip-key-file",
			categoryMembership,
			"Initial gossip encryption key `FILE`; see lockd keyring",
			false,
			func(s *settings) any { return &s.GossipKeyFile },
		},
		{
			"gossip-profile",
			categoryMembership,
			"Gossip timing `PROFILE`: default, lan, wan or fast",
			false,
			func(s *settings) any { return &s.GossipProfile },
		},

		{
			"listen-client",
			categoryNetwork,
			"Client listen `ADDRESS`",
			false,
			func(s *settings) any { return &s.ListenClient },
		},
		{
			"listen-raft",
			categoryNetwork,
			"Raft listen `ADDRESS`",
			false,
			func(s *settings) any { return &s.ListenRaft },
		},
		{
			"listen-http",
			categoryNetwork,
			"HTTP listen `ADDRESS` for health checks, metrics and administration, or off",
			false,
			func(s *settings) any { return &s.ListenHTTP },
		},
		{
			"advertise-client",
			categoryNetwork,
			"Client `ADDRESS` to advertise, if different from the listen address",
			false,
			func(s *settings) any { return &s.AdvertiseClient },
		},
		{
			"advertise-raft",
			categoryNetwork,
			"Raft `ADDRESS` to advertise, if different from the one in --initial-cluster",
			false,
			func(s *settings) any { return &s.AdvertiseRaft },
		},

		{
			"tls-cert",
			categoryTLS,
			"Node certificate `FILE` (PEM); enables TLS",
			false,
			func(s *settings) any { return &s.TLSCert },
		},
		{"tls-key", categoryTLS, "Node private key `FILE` (PEM)", false, func(s *settings) any { return &s.TLSKey }},
		{
			"tls-ca",
			categoryTLS,
			"CA `FILE` for node certificates (PEM); enables mTLS between nodes",
			false,
			func(s *settings) any { return &s.TLSCA },
		},
		{
			"tls-client-ca", categoryTLS,
			"CA `FILE` for client certificates (PEM); requires mTLS from clients",
			false, func(s *settings) any { return &s.TLSClientCA },
		},
		{
			"tls-mode", categoryTLS,
			"TLS `MODE`, for enabling TLS with rolling restarts: allow, prefer, optional-client-cert or require",
			false, func(s *settings) any { return &s.TLSMode },
		},
		{
			"access-file",
			categoryTLS,
			"Access rules (ACL) `FILE` in YAML, the same on all nodes; without it, all clients have full access",
			false,
			func(s *settings) any { return &s.AccessFile },
		},
		{
			"no-loopback-trust",
			categoryTLS,
			"Treat loopback HTTP requests as remote; use behind a reverse proxy",
			false,
			func(s *settings) any { return &s.NoLoopbackTrust },
		},
	}
}

// operationSettings lists the settings for logs, metrics and tuning.
func operationSettings() []setting {
	return []setting{
		{
			"log-level",
			categoryObservability,
			"Log `LEVEL`: debug, info, warn or error",
			true,
			func(s *settings) any { return &s.LogLevel },
		},
		{
			"log-format",
			categoryObservability,
			"Log `FORMAT`: text or json",
			false,
			func(s *settings) any { return &s.LogFormat },
		},
		{
			"audit",
			categoryObservability,
			"Audit log `FILE`, or stderr, with a JSON line per change or denied request; reopened on SIGHUP",
			false,
			func(s *settings) any { return &s.Audit },
		},
		{
			"pprof",
			categoryObservability,
			"Serve /debug/pprof on the HTTP port",
			false,
			func(s *settings) any { return &s.Pprof },
		},
		{
			"lock-classes",
			categoryObservability,
			"Lock name prefixes that get separate histograms, `PREFIX`,...",
			false,
			func(s *settings) any { return &s.LockClasses },
		},

		{
			"min-free",
			categoryTuning,
			"Minimum free disk `SIZE` for granting new locks; on a volume under 2GiB, the default is a quarter of the volume",
			false,
			func(s *settings) any { return &s.MinFree },
		},
		{
			"max-state",
			categoryTuning,
			"Maximum memory `SIZE` for locks, sessions and waiters; 0 means 40% of the memory limit, or less on a volume of up to 512MiB",
			false,
			func(s *settings) any { return &s.MaxState },
		},
		{
			"token-floor",
			categoryTuning,
			"Highest `TOKEN` that any resource has seen; use if the node's clock is wrong",
			false,
			func(s *settings) any { return &s.TokenFloor },
		},
		{
			"no-wait",
			categoryTuning,
			"Grant locks immediately after a restore; safe only if all sessions of the old cluster have ended",
			false,
			func(s *settings) any { return &s.NoWait },
		},
		{
			"drain-timeout",
			categoryTuning,
			"Maximum `DURATION` of a graceful shutdown",
			false,
			func(s *settings) any { return &s.DrainTimeout },
		},
		{
			"heartbeat",
			categoryTuning,
			"Raft heartbeat `INTERVAL`",
			false,
			func(s *settings) any { return &s.Heartbeat },
		},
		{
			"election-timeout",
			categoryTuning,
			"Start an election after `DURATION` without a leader",
			false,
			func(s *settings) any { return &s.ElectionTimeout },
		},
		{
			"no-failure-hints",
			categoryTuning,
			"Disable fast failover and rely on the election timeout; for hosts that often pause for half a second",
			false,
			func(s *settings) any { return &s.NoFailureHints },
		},
		{
			"relay",
			categoryTuning,
			"Replicate via relay nodes; `MODE` is auto (learners, with seven or more members), on (all nodes) or off",
			false,
			func(s *settings) any { return &s.Relay },
		},
		{
			"max-connections",
			categoryTuning,
			"Maximum `NUMBER` of client connections",
			false,
			func(s *settings) any { return &s.MaxConnections },
		},
		{
			"max-in-flight",
			categoryTuning,
			"Maximum `NUMBER` of in-flight requests per connection",
			false,
			func(s *settings) any { return &s.MaxInFlight },
		},
		{
			"max-queue",
			categoryTuning,
			"Maximum `SIZE` of the responses and events queued for one client",
			false,
			func(s *settings) any { return &s.MaxQueue },
		},
		{
			"hello-timeout",
			categoryTuning,
			"Maximum `DURATION` for a new connection to send its Hello message",
			false,
			func(s *settings) any { return &s.HelloTimeout },
		},
		{
			"write-timeout",
			categoryTuning,
			"Disconnect a client that does not read for `DURATION`",
			false,
			func(s *settings) any { return &s.WriteTimeout },
		},
		{
			"body-timeout",
			categoryTuning,
			"Maximum `DURATION` for receiving one complete message",
			false,
			func(s *settings) any { return &s.BodyTimeout },
		},
		{
			"idle-timeout",
			categoryTuning,
			"Disconnect a client that is idle for `DURATION`",
			false,
			func(s *settings) any { return &s.IdleTimeout },
		},
	}
}

// Flag returns the command line flag for the setting. Non-boolean values are parsed as strings, so
// that invalid values produce the same error in flags, variables and files.
func (s *setting) flag(defaults *settings) cli.Flag {
	env := []string{s.variable()}
	field := s.field(defaults)
	switch field.(type) {
	case *bool:
		return &cli.BoolFlag{Name: s.name, Category: s.category, Usage: s.usage, EnvVars: env}
	case *[]string: // a repeated flag adds to the list
		return &cli.StringSliceFlag{
			Name:        s.name,
			Category:    s.category,
			Usage:       s.usage,
			EnvVars:     env,
			DefaultText: formatValue(field),
		}
	}
	return &cli.StringFlag{
		Name:        s.name,
		Category:    s.category,
		Usage:       s.usage,
		EnvVars:     env,
		DefaultText: formatValue(field),
	}
}

// parseValue parses value and stores it in field, which points to a field of Values.
func parseValue(field any, value string) error {
	var err error
	switch p := field.(type) {
	case *string:
		*p = value
	case *bool:
		return parseBool(p, value)
	case *int:
		if *p, err = strconv.Atoi(value); err != nil {
			return fmt.Errorf("invalid number %q", value)
		}
	case *uint64:
		if *p, err = strconv.ParseUint(value, 10, 64); err != nil {
			return fmt.Errorf("invalid number %q", value)
		}
	case *time.Duration:
		return parseDuration(p, value)
	case *size:
		return p.parse(value)
	case *[]string:
		*p = nil
		for item := range strings.SplitSeq(value, ",") {
			if item = strings.TrimSpace(item); item != "" {
				*p = append(*p, item)
			}
		}
	default:
		panic(fmt.Sprintf("config: unsupported field type %T", field))
	}
	return nil
}

// parseBool is like strconv.ParseBool, but also accepts the YAML 1.1 words yes, no, on and off.
func parseBool(dst *bool, value string) (err error) {
	switch strings.ToLower(value) {
	case "yes", "on":
		*dst = true
	case "no", "off":
		*dst = false
	default:
		if *dst, err = strconv.ParseBool(strings.ToLower(value)); err != nil {
			return fmt.Errorf("invalid boolean %q (use true or false)", value)
		}
	}
	return nil
}

func parseDuration(dst *time.Duration, value string) (err error) {
	if *dst, err = time.ParseDuration(strings.ReplaceAll(value, " ", "")); err == nil {
		return nil
	}
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		return fmt.Errorf("missing unit in duration %q (use e.g. %ss or %sms)", value, value, value)
	}
	return fmt.Errorf("invalid duration %q (use e.g. 500ms, 10s or 24h)", value)
}

// formatValue is the inverse of parseValue.
func formatValue(field any) string {
	switch p := field.(type) {
	case *string:
		return *p
	case *bool:
		return strconv.FormatBool(*p)
	case *int:
		return strconv.Itoa(*p)
	case *uint64:
		if *p == 0 {
			return ""
		}
		return strconv.FormatUint(*p, 10)
	case *time.Duration:
		return apitypes.Short(*p)
	case *size:
		return p.String()
	case *[]string:
		return strings.Join(*p, ",")
	default:
		panic(fmt.Sprintf("config: unsupported field type %T", field))
	}
}

// Size is a number of bytes.
type size uint64

var sizeUnits = []struct {
	name  string
	bytes size
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

func (s *size) parse(value string) error {
	number, unit := value, size(1)
	for _, u := range sizeUnits {
		if rest, ok := strings.CutSuffix(value, u.name); ok {
			number, unit = strings.TrimSpace(rest), u.bytes
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || n > uint64(1<<62/unit) {
		return fmt.Errorf("invalid size %q (use binary units, e.g. 4MiB or 1GiB)", value)
	}
	*s = size(n) * unit
	return nil
}

// String formats s in the largest unit that divides it evenly.
func (s *size) String() string {
	for _, u := range sizeUnits {
		if *s != 0 && *s%u.bytes == 0 {
			return fmt.Sprintf("%d%s", *s/u.bytes, u.name)
		}
	}
	return "0B"
}
