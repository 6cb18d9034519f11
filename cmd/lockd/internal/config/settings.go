package config

import (
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// Values holds the value of every node setting. See [Settings] for the meaning of each.
//
// Most settings are parsed directly into the node's configuration. That configuration is incomplete
// until [Config.ServerConfig] or [Config.Node] has added the other fields.
type Values struct {
	lockd.Config

	// ServerConfig converts these settings. The first two hide the fields that they become.
	InitialCluster  []string
	BootstrapRecord string
	Dev             bool
	GossipKeyFile   string
	MaxQueue        Size

	// These settings configure the process that runs the node.
	TLSCert, TLSKey, TLSCA, TLSClientCA string
	LogLevel, LogFormat                 string
	AuditFile                           string
}

const defaultDataDir = "lockd-data"

// Defaults returns the default value of every setting.
func Defaults() *Values {
	return &Values{
		Name:             lockd.DefaultName,
		ClusterName:      lockd.DefaultClusterName,
		DataDir:          defaultDataDir,
		ListenClient:     lockd.DefaultListenClient,
		ListenRaft:       lockd.DefaultListenRaft,
		ListenHTTP:       lockd.DefaultListenHTTP,
		LogLevel:         "info",
		LogFormat:        "text",
		TLSMode:          lockd.TLSRequire,
		ListenGossip:     lockd.DefaultListenGossip,
		GossipProfile:    membership.Default,
		ReplaceAfter:     lockd.DefaultReplaceAfter,
		MinFree:          lockd.DefaultMinFree,
		HistoryRetention: lockd.DefaultHistoryRetention,
		DrainTimeout:     lockd.DefaultDrainTimeout,
		Heartbeat:        lockd.DefaultHeartbeat,
		ElectionTimeout:  lockd.DefaultElection,
		Relay:            lockd.RelayAuto,
		MaxQueue:         4 << 20,
		Limits: lockd.Limits{
			Connections:  20_000,
			InFlight:     1024,
			HelloTimeout: 5 * time.Second,
			WriteTimeout: 10 * time.Second,
			BodyTimeout:  10 * time.Second,
			IdleTimeout:  30 * time.Minute,
		},
	}
}

// A Setting describes one node setting. The setting "a-name" is the flag --a-name, the environment
// variable LOCKD_A_NAME, and the key a_name in the configuration file.
type Setting struct {
	Name, Category, Usage string
	Reloadable            bool // takes effect on SIGHUP
	field                 func(*Values) any
}

// Key returns the name of the setting in the configuration file.
func (s *Setting) Key() string { return strings.ReplaceAll(s.Name, "-", "_") }

// EnvVar returns the name of the environment variable for the setting.
func (s *Setting) EnvVar() string { return "LOCKD_" + strings.ToUpper(s.Key()) }

const (
	categoryMembership    = "Membership"
	categoryNetwork       = "Network"
	categoryTLS           = "TLS and access"
	categoryObservability = "Logs and metrics"
	categoryTuning        = "Tuning"
)

// Settings returns all settings, in the order in which they are documented.
func Settings() []Setting { return append(clusterSettings(), operationSettings()...) }

// clusterSettings lists the settings for identity, membership, addresses and security.
func clusterSettings() []Setting {
	return []Setting{
		{
			Name:  "dev",
			Usage: "Run a single in-memory node for development",
			field: func(s *Values) any { return &s.Dev },
		},
		{
			Name:  "name",
			Usage: "Node `NAME`, unique within the cluster",
			field: func(s *Values) any { return &s.Name },
		},
		{
			Name:  "cluster-name",
			Usage: "Cluster `NAME`",
			field: func(s *Values) any { return &s.ClusterName },
		},
		{
			Name:  "data-dir",
			Usage: "Data `DIRECTORY`",
			field: func(s *Values) any { return &s.DataDir },
		},
		{
			Name:  "initial-cluster",
			Usage: "Raft addresses of all initial members, `NAME=HOST:PORT`,...; must be the same on every node",
			field: func(s *Values) any { return &s.InitialCluster },
		},

		{
			Name: "join", Category: categoryMembership,
			Usage: "Gossip addresses of other nodes, `SEED`,... Each seed is host:port, dns+host:port, srv+name or " +
				"file:///path",
			field: func(s *Values) any { return &s.Join },
		},
		{
			Name: "bootstrap-expect", Category: categoryMembership,
			Usage: "Create a cluster whenever exactly `N` empty nodes find each other; lockd cluster init is safer",
			field: func(s *Values) any { return &s.BootstrapExpect },
		},
		{
			Name: "bootstrap-file", Category: categoryMembership,
			Usage: "`FILE` from lockd setup that lets the first nodes create a cluster once",
			field: func(s *Values) any { return &s.BootstrapFile },
		},
		{
			Name: "bootstrap-record", Category: categoryMembership,
			Usage: "`NAME` of the Helm chart's StatefulSet, whose pods create a cluster once " +
				"and record that in Kubernetes",
			field: func(s *Values) any { return &s.BootstrapRecord },
		},
		{
			Name: "non-voter", Category: categoryMembership,
			Usage: "Remain a learner, which serves reads and forwards writes but does not vote",
			field: func(s *Values) any { return &s.NonVoter },
		},
		{
			Name: "max-cluster-version", Category: categoryMembership,
			Usage: "Limit the cluster version to `N` (at least 8), to allow a rollback; 0 means no limit",
			field: func(s *Values) any { return &s.MaxClusterVersion },
		},
		{
			Name: "declared-size", Category: categoryMembership,
			Usage: "Keep `N` voters in the cluster by promoting a learner when a voter is dead; 0 disables this",
			field: func(s *Values) any { return &s.DeclaredSize },
		},
		{
			Name: "replace-after", Category: categoryMembership,
			Usage: "Consider a voter dead after `DURATION` without contact",
			field: func(s *Values) any { return &s.ReplaceAfter },
		},
		{
			Name: "leave-on-terminate", Category: categoryMembership,
			Usage: "Leave the cluster permanently on graceful shutdown",
			field: func(s *Values) any { return &s.LeaveOnTerminate },
		},
		{
			Name: "protect-quorum", Category: categoryMembership,
			Usage: "Delay a graceful shutdown until the cluster has a quorum without this node",
			field: func(s *Values) any { return &s.ProtectQuorum },
		},
		{
			Name: "zone", Category: categoryMembership,
			Usage: "Zone or site `NAME` of this node",
			field: func(s *Values) any { return &s.Zone },
		},
		{
			Name: "preferred-leaders", Category: categoryMembership,
			Usage: "Prefer a leader among these nodes or zones, `NAME`,..., in this order",
			field: func(s *Values) any { return &s.PreferredLeaders },
		},
		{
			Name: "listen-gossip", Category: categoryMembership,
			Usage: "Gossip listen `ADDRESS` (UDP and TCP), or off; used with --join and --bootstrap-expect",
			field: func(s *Values) any { return &s.ListenGossip },
		},
		{
			Name: "advertise-gossip", Category: categoryMembership,
			Usage: "Gossip `ADDRESS` to advertise to other nodes, as IP:port",
			field: func(s *Values) any { return &s.AdvertiseGossip },
		},
		{
			Name: "gossip-key-file", Category: categoryMembership,
			Usage: "Initial gossip encryption key `FILE`; see lockd keyring",
			field: func(s *Values) any { return &s.GossipKeyFile },
		},
		{
			Name: "gossip-profile", Category: categoryMembership,
			Usage: "Gossip timing `PROFILE`: default, lan, wan or fast",
			field: func(s *Values) any { return (*string)(&s.GossipProfile) },
		},

		{
			Name: "listen-client", Category: categoryNetwork,
			Usage: "Client listen `ADDRESS`",
			field: func(s *Values) any { return &s.ListenClient },
		},
		{
			Name: "listen-raft", Category: categoryNetwork,
			Usage: "Raft listen `ADDRESS`",
			field: func(s *Values) any { return &s.ListenRaft },
		},
		{
			Name: "listen-http", Category: categoryNetwork,
			Usage: "HTTP listen `ADDRESS` for health checks, metrics and administration, or off",
			field: func(s *Values) any { return &s.ListenHTTP },
		},
		{
			Name: "advertise-client", Category: categoryNetwork,
			Usage: "Client `ADDRESS` to advertise, if different from the listen address",
			field: func(s *Values) any { return &s.AdvertiseClient },
		},
		{
			Name: "advertise-raft", Category: categoryNetwork,
			Usage: "Raft `ADDRESS` to advertise, if different from the one in --initial-cluster",
			field: func(s *Values) any { return &s.AdvertiseRaft },
		},

		{
			Name: "insecure", Category: categoryTLS,
			Usage: "Allow a port beyond loopback that lacks encryption or authentication",
			field: func(s *Values) any { return &s.Insecure },
		},
		{
			Name: "tls-cert", Category: categoryTLS,
			Usage: "Node certificate `FILE` (PEM); enables TLS",
			field: func(s *Values) any { return &s.TLSCert },
		},
		{
			Name: "tls-key", Category: categoryTLS,
			Usage: "Node private key `FILE` (PEM)",
			field: func(s *Values) any { return &s.TLSKey },
		},
		{
			Name: "tls-ca", Category: categoryTLS,
			Usage: "CA `FILE` for node certificates (PEM); enables mTLS between nodes",
			field: func(s *Values) any { return &s.TLSCA },
		},
		{
			Name: "tls-client-ca", Category: categoryTLS,
			Usage: "CA `FILE` for client certificates (PEM); requires mTLS from clients",
			field: func(s *Values) any { return &s.TLSClientCA },
		},
		{
			Name: "tls-mode", Category: categoryTLS,
			Usage: "TLS `MODE`: allow, prefer, optional-client-cert or require. To enable TLS on a running cluster, " +
				"apply the modes in this order, with a rolling restart for each",
			field: func(s *Values) any { return (*string)(&s.TLSMode) },
		},
		{
			Name: "access-file", Category: categoryTLS,
			Usage: "Access rules (ACL) `FILE` in YAML. Use the same rules on all nodes. Without this setting, all " +
				"clients have full access",
			field: func(s *Values) any { return &s.AccessFile },
		},
		{
			Name: "no-loopback-trust", Category: categoryTLS,
			Usage: "Treat HTTP requests from loopback addresses as remote; use behind a reverse proxy",
			field: func(s *Values) any { return &s.NoLoopbackTrust },
		},
		{
			Name: "http-public-url", Category: categoryTLS,
			Usage: "`URL` under which a reverse proxy publishes the HTTP port, such as " +
				"https://locks.example.org/lockd/; may be repeated",
			field: func(s *Values) any { return &s.HTTPPublicURLs },
		},
	}
}

// operationSettings lists the settings for logs, metrics and tuning.
func operationSettings() []Setting {
	return []Setting{
		{
			Name: "log-level", Category: categoryObservability, Reloadable: true,
			Usage: "Log `LEVEL`: debug, info, warn or error",
			field: func(s *Values) any { return &s.LogLevel },
		},
		{
			Name: "log-format", Category: categoryObservability,
			Usage: "Log `FORMAT`: text or json",
			field: func(s *Values) any { return &s.LogFormat },
		},
		{
			Name: "audit", Category: categoryObservability,
			Usage: "Write an audit log to `FILE`, with one JSON line for each change or denied request. The value " +
				"stderr selects standard error. SIGHUP reopens the file",
			field: func(s *Values) any { return &s.AuditFile },
		},
		{
			Name: "pprof", Category: categoryObservability,
			Usage: "Serve /debug/pprof on the HTTP port",
			field: func(s *Values) any { return &s.Pprof },
		},
		{
			Name: "lock-classes", Category: categoryObservability,
			Usage: "Record separate histograms for the locks whose names start with each `PREFIX`,...",
			field: func(s *Values) any { return &s.LockClasses },
		},
		{
			Name: "job-prefixes", Category: categoryObservability,
			Usage: "Monitor a lock as a job, even without --expect-every, if its name starts with a `PREFIX`,...",
			field: func(s *Values) any { return &s.JobPrefixes },
		},

		{
			Name:     "min-free",
			Category: categoryTuning,
			Usage: "Stop granting locks when the free disk space is below `SIZE`. On a volume smaller than 2GiB, " +
				"the default is a quarter of the volume",
			field: func(s *Values) any { return (*Size)(&s.MinFree) },
		},
		{
			Name:     "max-state",
			Category: categoryTuning,
			Usage: "Maximum memory `SIZE` for locks, sessions and waiters. 0 selects the default, which is 40% of " +
				"the memory limit. The default can be lower if the data volume is 512MiB or smaller",
			field: func(s *Values) any { return (*Size)(&s.MaxState) },
		},
		{
			Name: "history-retention", Category: categoryTuning,
			Usage: "Keep the lock history for `DURATION`, such as 12h or 30d. With off or 0, only the last 20 holds " +
				"of each lock are kept, in memory",
			field: func(s *Values) any { return (*Retention)(&s.HistoryRetention) },
		},
		{
			Name: "history-max-size", Category: categoryTuning,
			Usage: "Maximum `SIZE` of the lock history. 0 selects the default, which is 256MiB, a sixteenth of a " +
				"volume smaller than 4GiB, or 16MiB with --dev",
			field: func(s *Values) any { return (*Size)(&s.HistoryMaxSize) },
		},
		{
			Name: "token-floor", Category: categoryTuning,
			Usage: "Start the fencing tokens of a new, restored or recovered cluster above `TOKEN`. If the node's " +
				"clock is wrong, set this to the highest token that any resource has seen",
			field: func(s *Values) any { return &s.TokenFloor },
		},
		{
			Name: "no-wait", Category: categoryTuning,
			Usage: "Skip the embargo, the period after a restore or recovery in which no locks are granted. Safe " +
				"only if no client still relies on a lock of the old cluster",
			field: func(s *Values) any { return &s.NoWait },
		},
		{
			Name: "drain-timeout", Category: categoryTuning,
			Usage: "Maximum `DURATION` of a graceful shutdown",
			field: func(s *Values) any { return &s.DrainTimeout },
		},
		{
			Name: "heartbeat", Category: categoryTuning,
			Usage: "Raft heartbeat `INTERVAL`",
			field: func(s *Values) any { return (*Interval)(&s.Heartbeat) },
		},
		{
			Name: "election-timeout", Category: categoryTuning,
			Usage: "Start an election after `DURATION` without a leader",
			field: func(s *Values) any { return (*Interval)(&s.ElectionTimeout) },
		},
		{
			Name:     "no-failure-hints",
			Category: categoryTuning,
			Usage: "Disable fast failover and rely on the election timeout; " +
				"use on hosts that often pause for half a second",
			field: func(s *Values) any { return &s.NoFailureHints },
		},
		{
			Name:     "relay",
			Category: categoryTuning,
			Usage: "Relay `MODE`, which controls whether the leader replicates its log via other nodes: auto (only " +
				"to learners, in clusters of seven or more members), on (to all nodes) or off",
			field: func(s *Values) any { return (*string)(&s.Relay) },
		},
		{
			Name: "max-connections", Category: categoryTuning,
			Usage: "Maximum `NUMBER` of client connections",
			field: func(s *Values) any { return &s.Limits.Connections },
		},
		{
			Name: "max-in-flight", Category: categoryTuning,
			Usage: "Maximum `NUMBER` of in-flight requests per connection",
			field: func(s *Values) any { return &s.Limits.InFlight },
		},
		{
			Name: "max-queue", Category: categoryTuning,
			Usage: "Maximum `SIZE` of the responses and events queued for one client",
			field: func(s *Values) any { return &s.MaxQueue },
		},
		{
			Name: "hello-timeout", Category: categoryTuning,
			Usage: "Maximum `DURATION` for a new connection to send its Hello message",
			field: func(s *Values) any { return &s.Limits.HelloTimeout },
		},
		{
			Name: "write-timeout", Category: categoryTuning,
			Usage: "Disconnect a client that does not read for `DURATION`",
			field: func(s *Values) any { return &s.Limits.WriteTimeout },
		},
		{
			Name: "body-timeout", Category: categoryTuning,
			Usage: "Maximum `DURATION` for receiving one complete message",
			field: func(s *Values) any { return &s.Limits.BodyTimeout },
		},
		{
			Name: "idle-timeout", Category: categoryTuning,
			Usage: "Disconnect a client that is idle for `DURATION`",
			field: func(s *Values) any { return &s.Limits.IdleTimeout },
		},
	}
}

// Format returns the value of the setting in v as a string.
func (s *Setting) Format(v *Values) string { return formatValue(s.field(v)) }

// Flag returns the command line flag for the setting. Non-boolean values are parsed as strings, so
// that invalid values produce the same error in flags, variables and files.
func (s *Setting) Flag(defaults *Values) cli.Flag {
	env := []string{s.EnvVar()}
	field := s.field(defaults)
	switch field.(type) {
	case *bool:
		return &cli.BoolFlag{Name: s.Name, Category: s.Category, Usage: s.Usage, EnvVars: env}
	case *[]string: // a repeated flag adds to the list
		return &cli.StringSliceFlag{
			Name:        s.Name,
			Category:    s.Category,
			Usage:       s.Usage,
			EnvVars:     env,
			DefaultText: formatValue(field),
		}
	}
	return &cli.StringFlag{
		Name:        s.Name,
		Category:    s.Category,
		Usage:       s.Usage,
		EnvVars:     env,
		DefaultText: formatValue(field),
	}
}

// Flags returns the flags for the named settings, without help categories.
func Flags(names ...string) (flags []cli.Flag) {
	defaults := Defaults()
	for _, s := range Settings() {
		if slices.Contains(names, s.Name) {
			s.Category = ""
			flags = append(flags, s.Flag(defaults))
		}
	}
	return flags
}
