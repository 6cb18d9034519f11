package command

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/terminal"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/platform/textfile"
)

// This file finds input that a command would otherwise ignore. Earlier releases accept such input,
// so it is an error only if the command would use the wrong cluster or data, or would lack TLS or
// access control. The rest produces a warning, which is limited to terminals if the input cannot
// have been meant to change the result.

// KeeperVariable is set in the background process of "lockd lock --for".
const KeeperVariable = "LOCKD_KEEPER"

// SessionVariable is set for the command that runs under a lock.
const SessionVariable = "LOCKD_SESSION"

// offlineCommands lists the commands that do not connect to a cluster, with their subcommands.
var offlineCommands = []string{
	"serve", "version", "man", "completion", "setup", "tls ca", "tls node", "tls client", "tls renew",
	"keyring generate", "access credential", "access check",
	"snapshot inspect", "snapshot restore", "cluster recover", "gateway kubeconfig",
}

// textCommands lists the commands whose output has no JSON form.
var textCommands = []string{"serve", "gateway", "man", "completion", "keyring generate", "access credential"}

// tlsFlags lists the global flags that enable TLS.
var tlsFlags = []string{"tls", "cacert", "cert"}

// serveEquivalents maps a global flag to the node settings that it is mistaken for.
var serveEquivalents = map[string][]string{
	"endpoints": {"listen-client", "join", "initial-cluster"},
	"tls":       {"tls-cert"}, "cert": {"tls-cert"}, "key": {"tls-key"},
	"cacert": {"tls-cert", "tls-ca", "tls-client-ca"},
}

// kubeconfigEquivalents maps a flag of "lockd" or "lockd gateway" to the flag of "lockd gateway
// kubeconfig" that it is mistaken for.
var kubeconfigEquivalents = map[string]string{
	"endpoints": "server", "tls": "server https://HOST:PORT", "cacert": "certificate-authority",
	"server-name": "tls-server-name", "credential-file": "token-file", "cert": "client-certificate",
	"key": "client-key", "tls-key": "client-key", "tls-client-ca": "certificate-authority",
}

// KubeconfigEquivalent returns the flag of "lockd gateway kubeconfig" that a flag of a parent
// command is mistaken for, or "" if there is none.
func KubeconfigEquivalent(name string) string { return kubeconfigEquivalents[name] }

// IsOneOf reports whether the running command is in commands, or is a subcommand of one of them.
func (c *Context) IsOneOf(commands ...string) bool {
	path := strings.Join(commandPath(c.Flags), " ") + " "
	return slices.ContainsFunc(commands, func(name string) bool { return strings.HasPrefix(path, name+" ") })
}

// ignoresFlag reports whether the running command accepts a global flag without using it.
func (c *Context) ignoresFlag(name string) bool {
	switch name {
	case "output":
		return c.IsOneOf(textCommands...)
	case "quiet", "verbose":
		return false
	default:
		return c.IsOneOf(offlineCommands...) && cmdline.Lookup(c.Flags.App.Flags, name) != nil
	}
}

// FlagSource returns the name of the flag or the environment variable that has set a global flag.
func (c *Context) FlagSource(name string) string {
	if c.IsOnCommandLine(name) {
		return "--" + name
	}
	return cmdline.Variable(name)
}

// Warnf prints a warning about the input, unless --quiet is set.
func (c *Context) Warnf(format string, args ...any) {
	switch {
	case c.DeferredWarnings != nil:
		*c.DeferredWarnings = append(*c.DeferredWarnings, fmt.Sprintf(format, args...))
	case os.Getenv(KeeperVariable) == "": // the parent of a keeper has printed the same warnings
		c.Infof("warning: "+format, args...)
	}
}

// warnHarmlessf is like Warnf, for input that does not change the result. Except for a service, it
// prints only on a terminal or with --verbose, because cron emails any output.
func (c *Context) warnHarmlessf(format string, args ...any) {
	if c.IsOneOf("serve", "gateway") || c.Verbose || terminal.IsTerminal(c.Stderr) {
		c.Warnf(format, args...)
	}
}

// checkInput checks the command line and the environment. settings is nil if the command does not
// read node settings.
func (c *Context) checkInput(settings *config.Config) error {
	if c.IsOneOf("complete") { // the shell would print messages in the middle of the prompt
		return nil
	}
	for _, warning := range c.Line.Warnings {
		c.Warnf("%s", warning)
	}
	for _, notice := range c.Line.Notices() {
		c.warnHarmlessf("%s", notice)
	}
	c.warnAboutMistakes(settings)
	if err := c.checkIgnoredFlags(settings); err != nil {
		return err
	}
	if c.IsOneOf("serve") && settings.TLSCert == "" &&
		((settings.IsSet("tls-mode") && settings.TLSMode == "require") || c.IsEnabled("tls") || c.IsEnabled("cert")) {
		c.Warnf("this node does not use TLS, because tls_cert is not set")
	}
	if !c.IsOneOf(offlineCommands...) {
		c.dropInvalidIdentity()
		if err := c.checkConnectionFlags(); err != nil {
			return err
		}
	}
	return c.checkEnvironment(settings)
}

// warnAboutMistakes reports the paths and addresses that are probably not what the user meant.
func (c *Context) warnAboutMistakes(settings *config.Config) {
	if settings != nil && !c.IsOneOf("serve", "health") { // serve reports all warnings of its settings
		for _, mistake := range settings.Mistakes() {
			c.Warnf("%s", mistake)
		}
	}
	for _, f := range c.Line.Flags() {
		name, kind := f.Names()[0], cmdline.KindOf(f)
		isSetting := settings != nil && settings.IsSet(name)
		if kind == cmdline.KindOther || isSetting || c.ignoresFlag(name) || !c.Flags.IsSet(name) {
			continue
		}
		values := []string{c.Flags.String(name)}
		if _, isList := f.(*cli.StringSliceFlag); isList {
			values = c.Flags.StringSlice(name)
		}
		for _, value := range values {
			if _, err := os.Lstat(value); kind == cmdline.KindPath && err == nil {
				continue
			}
			if mistake := kind.Mistake(value); mistake != "" {
				c.Warnf("%s: %s", c.FlagSource(name), mistake)
				break
			}
		}
	}
}

// isSet reports whether a flag, a variable or the configuration file has set an option.
func (c *Context) isSet(settings *config.Config, name string) bool {
	return c.Flags.IsSet(name) || (settings != nil && settings.IsSet(name))
}

// checkIgnoredFlags reports the global flags on the command line that the command does not use.
func (c *Context) checkIgnoredFlags(settings *config.Config) error {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(c.Line.FlagNames()))) {
		switch {
		case !c.ignoresFlag(name), name == "output" && !c.JSON:
		case c.IsOneOf("tls", "setup") && slices.Contains([]string{"cacert", "cert", "key"}, name):
			return c.UsageErrorf("--%s is for connecting to a cluster and has no effect on this command", name)
		case c.IsOneOf("gateway kubeconfig") && kubeconfigEquivalents[name] != "": // reported by the command
		case c.IsOneOf("serve") && c.replacesSetting(settings, name):
			return c.UsageErrorf("--%s is for connecting to a cluster; to configure this node, use --%s",
				name, strings.Join(serveEquivalents[name], " or --"))
		default:
			c.warnHarmlessf("--%s has no effect on this command", name)
		}
	}
	return nil
}

// replacesSetting reports whether a global flag of "lockd serve" was given in place of a setting
// without which the node is unsafe.
func (c *Context) replacesSetting(settings *config.Config, name string) bool {
	if name == "endpoints" && slices.ContainsFunc(c.Endpoints(), func(e string) bool { return c.isDefault(name, e) }) {
		return false
	}
	equivalents := serveEquivalents[name]
	return c.IsEnabled(name) && !slices.ContainsFunc(equivalents, settings.IsSet) &&
		slices.ContainsFunc(equivalents, settings.IsUnsafeToIgnore)
}

// IsEnabled reports whether a flag has a value other than false or the empty string.
func (c *Context) IsEnabled(name string) bool {
	return !slices.Contains([]string{"", "false"}, c.Flags.String(name))
}

// checkConnectionFlags checks the endpoints, and reports TLS options that do not enable TLS.
func (c *Context) checkConnectionFlags() error {
	if err := c.checkEndpoints(); err != nil {
		return err
	}
	for _, warning := range textfile.PEMWarnings(
		c.Flags.String("cacert"), c.Flags.String("cert"), c.Flags.String("key")) {
		c.Warnf("%s", warning)
	}
	if slices.ContainsFunc(tlsFlags, c.IsEnabled) {
		return nil
	}
	const noEffect = "%s has no effect without %s; the connection is not encrypted"
	for _, option := range [][2]string{{"key", "--cert"}, {"server-name", "--tls or --cacert"}} {
		switch name, required := option[0], option[1]; {
		case !c.IsEnabled(name):
		case c.IsOnCommandLine(name) && !slices.ContainsFunc(tlsFlags, c.Flags.IsSet),
			name == "key" && textfile.IsRegular(c.Flags.String(name)):
			c.Warnf(noEffect, c.FlagSource(name), required)
		default: // TLS was disabled explicitly, or the variable belongs to a script
			c.warnHarmlessf(noEffect, c.FlagSource(name), required)
		}
	}
	return nil
}

// isSignificant reports whether a flag selects the cluster, the kind of hold or the level of
// security.
func (c *Context) isSignificant(settings *config.Config, name string) bool {
	switch {
	case name == "", c.IsOneOf("health"): // a failed health check would restart a working node
		return false
	case c.IsOneOf("serve"):
		return settings.IsUnsafeToIgnore(name)
	}
	switch name {
	case "endpoints", "http", "tls", "cacert", "cert", "key", "server-name", "credential-file":
		return true
	case "ttl", "wait", "try", "shared", "slots", "grace", "lock-delay", "at-least":
		return c.IsOneOf("lock", "elect", "lease")
	case "config", "data-dir", "token-floor", "name", "cluster-name", "initial-cluster":
		return c.IsOneOf("snapshot restore", "cluster recover")
	case "tls-cert", "tls-key", "tls-client-ca", "require-credential":
		return c.IsOneOf("gateway")
	default:
		return false
	}
}

// isUnsafeToIgnore reports whether the command must not run if a significant flag was intended but
// is missing.
func (c *Context) isUnsafeToIgnore(name string) bool {
	switch {
	case c.IsOneOf("serve"):
		return true
	case slices.Contains(tlsFlags, name):
		return !slices.ContainsFunc(tlsFlags, c.Flags.IsSet)
	case c.IsOneOf("gateway"):
		return true
	default:
		return slices.Contains([]string{"endpoints", "http", "data-dir", "token-floor"}, name)
	}
}

// alternativeFlags maps a flag to another flag that makes the same choice.
var alternativeFlags = map[string]string{
	"endpoints": "http", "http": "endpoints", "wait": "try", "try": "wait", "data-dir": "dev", "tls": "cacert",
}

// checkEnvironment reports the LOCKD_* variables that lockd does not read.
func (c *Context) checkEnvironment(settings *config.Config) error {
	flags := slices.DeleteFunc(c.Line.Flags(), func(f cli.Flag) bool { return c.ignoresFlag(f.Names()[0]) })
	environ := os.Environ()
	var unit config.Environment
	if c.IsOneOf("serve") && c.local.unit != nil { // --check-config must fail if the unit would
		unit = c.local.unit.Environment
	}
	for _, name := range slices.Sorted(maps.Keys(unit.Variables)) {
		environ = append(environ, name+"="+unit.Get(name))
	}
	for _, v := range cmdline.UnknownVariables(environ, c.Flags.App, flags) {
		value, alternative := cmp.Or(os.Getenv(v.Name), unit.Get(v.Name)), alternativeFlags[v.Flag]
		switch {
		// Scripts have variables of their own, such as LOCKD_BIN, and pass some of them as flags.
		case !c.isSignificant(settings, v.Flag), c.isDefault(v.Flag, value),
			c.IsOnCommandLine(v.Flag), c.IsOnCommandLine(alternative),
			c.Flags.IsSet(v.Flag) && strings.Contains(os.Getenv(cmdline.Variable(v.Flag)), value):
			c.warnHarmlessf("%s", v)
		case !c.isUnsafeToIgnore(v.Flag), c.isSet(settings, v.Flag), c.isSet(settings, alternative),
			// A nested command inherits the variables that were meant for the outer one.
			os.Getenv(SessionVariable) != "" && c.IsOneOf("lock", "elect", "lease"):
			c.Warnf("%s", v)
		default:
			return c.UsageErrorf("%s", v)
		}
	}
	return nil
}

// isDefault reports whether value selects the same as the default of a flag.
func (c *Context) isDefault(name, value string) bool {
	if name == "endpoints" || name == "http" {
		address, isTLS, _ := netaddr.Parse(value, cmdline.DefaultPort)
		host, port := strings.ToLower(netaddr.Host(address)), netaddr.Port(address)
		return value == cmdline.DefaultPort || (!isTLS && (host == "localhost" || host == "127.0.0.1") &&
			(port == cmdline.DefaultPort || port == adminclient.DefaultHTTPPort))
	}
	return cmdline.IsDefault(cmdline.Lookup(c.Line.Flags(), name), value)
}
