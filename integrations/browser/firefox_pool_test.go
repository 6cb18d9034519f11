package browser_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

// firefoxPrefs are the preferences of each profile. With --remote-debugging-port, Firefox adds its
// own preferences for automation. Those that stop network traffic are repeated here, so that they
// apply from the start.
var firefoxPrefs = object{
	// Updates, experiments and remote settings.
	"app.normandy.enabled":                  false,
	"app.update.disabledForTesting":         true,
	"browser.search.update":                 false,
	"extensions.getAddons.cache.enabled":    false,
	"extensions.systemAddon.update.enabled": false,
	"extensions.update.enabled":             false,
	"media.gmp-manager.updateEnabled":       false,
	"services.settings.server":              "data:,#remote-settings-dummy/v1",

	// Telemetry.
	"datareporting.healthreport.uploadEnabled":   false,
	"datareporting.policy.dataSubmissionEnabled": false,
	"datareporting.usage.uploadEnabled":          false,
	"telemetry.fog.test.localhost_port":          -1,

	// Safe Browsing.
	"browser.safebrowsing.blockedURIs.enabled": false,
	"browser.safebrowsing.downloads.enabled":   false,
	"browser.safebrowsing.malware.enabled":     false,
	"browser.safebrowsing.phishing.enabled":    false,
	"browser.safebrowsing.update.enabled":      false,

	// Other background traffic.
	"browser.newtab.preload":                 false,
	"browser.newtabpage.enabled":             false,
	"browser.region.network.url":             "",
	"browser.startup.page":                   0, // blank
	"dom.push.connection.enabled":            false,
	"network.captive-portal-service.enabled": false,
	"network.connectivity-service.enabled":   false,
	"network.dns.disablePrefetch":            true,
	"network.dns.native_https_query":         false,
	"network.trr.mode":                       5, // no DNS over HTTPS

	// Only requests to loopback addresses and proxyHost bypass firefoxPool.proxy.
	"network.dns.disableIPv6":       true, // proxyHost would also resolve to ::1
	"network.dns.localDomains":      proxyHost,
	"network.proxy.allow_bypass":    false,
	"network.proxy.failover_direct": false,
	"network.proxy.no_proxies_on":   proxyHost,
	"network.proxy.type":            1, // manual

	// Show JSON as text, as Chromium does.
	"devtools.jsonview.enabled": false,
	// A form that a loopback address submits to proxyHost would open a dialog that blocks the tab.
	"security.warn_submit_secure_to_insecure": false,
}

// firefoxPool lends each browser to one tab at a time, because only one tab of a browser has the
// focus. It reuses browsers, because starting one takes longer than most tests.
type firefoxPool struct {
	proxy *httptest.Server // rejects any traffic to other hosts that firefoxPrefs does not turn off

	mu   sync.Mutex // guards idle
	idle []*firefoxProcess
}

func newFirefoxPool() *firefoxPool {
	return &firefoxPool{proxy: httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(os.Stderr, "blocked a request from Firefox to", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))}
}

// get returns an idle browser or starts a new one. The caller must stop it or pass it to put.
func (pool *firefoxPool) get(ctx context.Context) (*firefoxProcess, error) {
	pool.mu.Lock()
	if len(pool.idle) == 0 {
		pool.mu.Unlock()
		return startFirefox(ctx, netip.MustParseAddrPort(pool.proxy.Listener.Addr().String()))
	}
	defer pool.mu.Unlock()
	browser := pool.idle[0]
	pool.idle = pool.idle[1:]
	return browser, nil
}

func (pool *firefoxPool) put(browser *firefoxProcess) {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.idle = append(pool.idle, browser)
}

// close stops all browsers. All tests must have ended.
func (pool *firefoxPool) close() {
	for _, browser := range pool.idle {
		browser.stop()
	}
	pool.proxy.Close()
}

// firefoxProcess is a headless browser with a temporary profile.
type firefoxProcess struct {
	cmd     *exec.Cmd
	exited  chan struct{} // closed when the browser and its child processes have exited
	profile string        // directory
	url     string        // of the WebDriver BiDi endpoint
}

func startFirefox(ctx context.Context, proxy netip.AddrPort) (*firefoxProcess, error) {
	path := findProgram("firefox-esr", "firefox")
	if path == "" {
		return nil, errors.New("start Firefox: not on the PATH; on Debian, install the firefox-esr package")
	}
	profile, err := createFirefoxProfile(proxy)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(path, "--headless", "--no-remote", "--profile", profile, "--remote-debugging-port=0")
	cmd.Env = append(os.Environ(), "MOZ_CRASHREPORTER_DISABLE=1",
		"MOZ_REMOTE_SETTINGS_DEVTOOLS=1") // without it, Firefox ignores services.settings.server
	// Firefox also writes files outside its profile.
	for _, name := range []string{"HOME", "TMPDIR", "XDG_CACHE_HOME", "XDG_CONFIG_HOME"} {
		cmd.Env = append(cmd.Env, name+"="+profile)
	}
	// Child processes inherit the output pipe. Wait therefore returns only after all have exited, and
	// none can write to the profile while it is removed.
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, waitTimeout
	gatewaytest.PreventOrphan(cmd)
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(profile))
	}
	browser := &firefoxProcess{cmd: cmd, exited: make(chan struct{}), profile: profile}
	go func() {
		defer close(browser.exited)
		_ = cmd.Wait()
	}()
	browser.url, err = browser.waitForURL(ctx)
	if err != nil {
		browser.stop()
		return nil, fmt.Errorf("start %s: %w\n%s", path, err, &output)
	}
	return browser, nil
}

// createFirefoxProfile returns a new temporary directory that contains the preferences.
func createFirefoxProfile(proxy netip.AddrPort) (string, error) {
	prefs := maps.Clone(firefoxPrefs)
	for _, name := range []string{"network.proxy.http", "network.proxy.ssl"} {
		prefs[name], prefs[name+"_port"] = proxy.Addr(), proxy.Port()
	}
	var script []byte
	for name, value := range prefs {
		literal, err := json.Marshal(value)
		if err != nil {
			return "", err
		}
		script = fmt.Appendf(script, "user_pref(%q, %s);\n", name, literal)
	}
	profile, err := os.MkdirTemp("", "firefox")
	if err != nil {
		return "", err
	}
	return profile, os.WriteFile(filepath.Join(profile, "user.js"), script, 0o600)
}

// waitForURL blocks until the browser listens, and returns its WebSocket URL.
func (browser *firefoxProcess) waitForURL(ctx context.Context) (string, error) {
	for {
		var server struct {
			Host string `json:"ws_host"`
			Port int    `json:"ws_port"`
		}
		// The file is missing or incomplete until Firefox listens.
		data, _ := os.ReadFile(filepath.Join(browser.profile, "WebDriverBiDiServer.json"))
		if json.Unmarshal(data, &server) == nil {
			return "ws://" + net.JoinHostPort(server.Host, strconv.Itoa(server.Port)) + "/session", nil
		}
		select {
		case <-browser.exited:
			return "", errors.New(browser.cmd.ProcessState.String())
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// stop kills the browser and removes its profile.
func (browser *firefoxProcess) stop() {
	_ = browser.cmd.Process.Kill()
	<-browser.exited
	_ = os.RemoveAll(browser.profile)
}
