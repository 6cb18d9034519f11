package client_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// setVariables replaces all LOCKD_ variables with entries of the form NAME=value, without prefix.
func setVariables(t *testing.T, entries ...string) {
	t.Helper()
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "LOCKD_") {
			t.Setenv(name, "")
		}
	}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv("LOCKD_"+name, value)
	}
}

func TestConfigFromEnv(t *testing.T) {
	for _, test := range []struct {
		env  []string
		want string // the endpoints, followed by the server name if TLS is enabled
	}{
		{nil, "[127.0.0.1:7400]"},
		{[]string{"ENDPOINTS=[fd00::1:7400]"}, "[[fd00::1:7400]:7400]"},
		{[]string{"ENDPOINTS= ", "TLS=''", `CACERT=""`}, "[127.0.0.1:7400]"},
		{[]string{"ENDPOINTS= a:1, b  ::1,[::1]:2,\r\n"}, "[a:1 b:7400 [::1]:7400 [::1]:2]"},
		{[]string{`ENDPOINTS="a:1, b:2"`}, "[a:1 b:2]"},
		{[]string{`ENDPOINTS="a:1", 'b:2', "c"`}, "[a:1 b:2 c:7400]"},
		{[]string{"ENDPOINTS=lockd://a:1/,tcp://b,http://c:3"}, "[a:1 b:7400 c:3]"},
		{[]string{"ENDPOINTS=a,TLS://b"}, `[a:7400 b:7400] ""`},
		{[]string{"ENDPOINTS=https://a/", "TLS=false"}, `[a:7400] ""`},
		{[]string{"ENDPOINTS=a", "TLS= Yes ", "SERVER_NAME='lockd'"}, `[a:7400] "lockd"`},
		{[]string{"ENDPOINTS=a", `TLS="1"`}, `[a:7400] ""`},
		{[]string{"ENDPOINTS=a", "TLS=off", "SERVER_NAME=lockd"}, "[a:7400]"},
		{[]string{"ENDPOINTS=a", "ADDR=b", "TTL=1s"}, "[a:7400]"},
		{[]string{"HOST=localhost", "SERVICE_HOST=10.0.0.1", "PORT=tcp://10.0.0.1:7400"}, "[127.0.0.1:7400]"},
	} {
		setVariables(t, test.env...)
		cfg, err := client.ConfigFromEnv()
		got := fmt.Sprint(cfg.Endpoints)
		if cfg.TLS != nil {
			got += fmt.Sprintf(" %q", cfg.TLS.ServerName)
		}
		if err != nil || got != test.want {
			t.Errorf("%q: got %s, error %v; want %s", test.env, got, err, test.want)
		}
	}
}

func TestIPv6EndpointWithoutBracketsGetsAHint(t *testing.T) {
	const hint = "use brackets, as in [fd00::1]:7400"
	err := (&client.Config{Endpoints: []string{"fd00::1:7400"}}).Validate()
	if !strings.Contains(fmt.Sprint(err), hint) {
		t.Errorf("Validate returned %v, want %q", err, hint)
	}
}

func TestConfigFromEnvNamesInvalidVariables(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		env  []string
		want string
	}{
		{[]string{"ENDPOINTS=,"}, `LOCKD_ENDPOINTS "," contains no address`},
		{[]string{"ENDPOINTS=a 9000"}, `LOCKD_ENDPOINTS: invalid address "9000"`},
		{[]string{"ENDPOINTS=a:1;b:2"}, "LOCKD_ENDPOINTS: invalid address"},
		{[]string{"ENDPOINTS=a,b:70000"}, "LOCKD_ENDPOINTS: invalid address"},
		{[]string{"ENDPOINTS=fd00::1:17400"}, "use brackets, as in [fd00::1]:17400"},
		{[]string{"ENDPOINTS=a,fd00::1:7400"}, "use brackets, as in [fd00::1]:7400"},
		{[]string{"ENDPOINTS=redis://a"}, "LOCKD_ENDPOINTS: invalid address"},
		{[]string{"ENDPOINTS=tls://u:secret/,x@a"}, "LOCKD_ENDPOINTS: use host:port, without a user name"},
		{[]string{"ENDPOINT=a:1"}, "LOCKD_ENDPOINT (did you mean LOCKD_ENDPOINTS?)"},
		{[]string{"URL=tls://localhost"}, "LOCKD_URL (did you mean LOCKD_ENDPOINTS?)"},
		{[]string{"ENDPOINTS=,", "TLS=maybe"}, `LOCKD_TLS: invalid boolean "maybe"`},
		{[]string{"INSECURE=maybe"}, `LOCKD_INSECURE: invalid boolean "maybe"`},
		{[]string{"CACERT=missing"}, "LOCKD_CACERT: read CA file"},
		{[]string{"CACERT=."}, "LOCKD_CACERT: read CA file"},
		{[]string{"CACERT=empty"}, "LOCKD_CACERT: "},
		{[]string{"CERT=empty"}, "LOCKD_CERT and LOCKD_KEY must be set together"},
		{[]string{"KEY=empty"}, "LOCKD_CERT and LOCKD_KEY must be set together"},
		{[]string{"CERT=empty", "KEY=missing"}, "LOCKD_CERT and LOCKD_KEY: read client certificate"},
		{[]string{"CERT=empty", "KEY=-----BEGIN secret"}, "LOCKD_KEY: use the path of a file"},
		{[]string{"CREDENTIAL_FILE=missing"}, "LOCKD_CREDENTIAL_FILE: read credential"},
	} {
		setVariables(t, test.env...)
		_, err := client.ConfigFromEnv()
		if got := fmt.Sprint(err); !strings.Contains(got, test.want) || strings.Contains(got, "secret") {
			t.Errorf("%q: got error %v, want %q and no secret", test.env, err, test.want)
		}
	}
}

func TestConfigFromEnvConnectsWithTLS(t *testing.T) {
	tier.System(t)
	node := testcluster.StartMTLS(t)
	credential := filepath.Join(t.TempDir(), "credential")
	if err := os.WriteFile(credential, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	setVariables(t, "ENDPOINTS="+node.Endpoints()[0], `CACERT="`+node.CAFile+`"`, "CERT="+node.CertFile,
		"KEY="+node.KeyFile+"\n", "CREDENTIAL_FILE="+credential, "IDENTITY=web-1")
	cfg, err := client.ConfigFromEnv()
	if err != nil || cfg.CredentialFile != credential {
		t.Fatalf("got credential file %q, error %v; want %s", cfg.CredentialFile, err, credential)
	}
	c := testcluster.NewClient(t, cfg)
	if _, err := c.Campaign(t.Context(), "a", nil); err != nil {
		t.Fatal(err)
	}
	if leader, err := c.Leader(t.Context(), "a"); err != nil || leader.Identity != "web-1" {
		t.Errorf("got leader %+v, error %v; want web-1", leader, err)
	}
}

func TestConfigFromEnvLeavesPipeUnread(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no /dev/fd")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	_, _ = w.WriteString("secret")
	_ = w.Close()
	setVariables(t, fmt.Sprint("CREDENTIAL_FILE=/dev/fd/", r.Fd()))
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		t.Fatal(err)
	}
	testcluster.NewClient(t, cfg) // fails if the pipe is empty
}
