//go:build unix

package tlscmd

import (
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func TestCheckFailsUntilCAIsReplaced(t *testing.T) {
	tier.System(t)
	t.Chdir(t.TempDir())
	for _, dir := range []string{"old", "new"} {
		clitest.GenerateFiles(t, commands, dir, "tls ca --cluster-name prod")
		clitest.GenerateFiles(t, commands, dir, "tls node n1 n2")
	}
	both := clitest.DirContents(t, "old")["ca.pem"] + clitest.DirContents(t, "new")["ca.pem"]
	if err := os.WriteFile("both.pem", []byte(both), 0o600); err != nil {
		t.Fatal(err)
	}
	const trusted = "trusts a CA that is not in new/ca.pem: CN=lockd CA"
	for _, test := range []struct{ name, node, ca, clientCA, files, want string }{
		{"old certificate", "old/n1", "new/ca.pem", "new/ca.pem", "", "unknown authority"},
		{"old node CA", "new/n1", "both.pem", "new/ca.pem", "", trusted},
		{"old node CA without mTLS", "new/n1", "both.pem", "", "", trusted},
		{"old client CA", "new/n1", "new/ca.pem", "both.pem", "", trusted},
		{"other certificate", "new/n1", "new/ca.pem", "", "new/n2.pem", "uses a certificate other than new/n2.pem"},
		{"complete", "new/n1", "new/ca.pem", "new/ca.pem", "new/n1.pem new/n2.pem", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			endpoint := clitest.StartServer(t, func(_ int, c *lockd.Config) {
				if _, err := config.OpenTLS(&config.Values{
					ClusterName: "prod", TLSCert: test.node + ".pem", TLSKey: test.node + ".key",
					TLSCA: test.ca, TLSClientCA: test.clientCA,
				}, c); err != nil {
					t.Fatal(err)
				}
			})
			args := strings.Fields("tls check --cacert new/ca.pem -e " + endpoint + " " + test.files)
			stdout, stderr, code := clitest.RunInProcess(t, commands, args...)
			if (code == 0) != (test.want == "") || !strings.Contains(stderr, test.want) {
				t.Errorf("got exit code %d, stdout %q, stderr %q; want the error %q", code, stdout, stderr, test.want)
			}
		})
	}
}

func TestIssuingWarnsAboutLikelyMistakes(t *testing.T) {
	t.Chdir(t.TempDir())
	clitest.GenerateFiles(t, commands, ".", "tls ca --cluster-name my_prod")
	for line, want := range map[string]string{
		"tls ca --dir a":                      "a replacement needs --cluster-name my_prod",
		"tls ca --dir b --cluster-name lockd": "",
		"tls node gw_1":                       "Java's SSLContext rejects the host name gw_1",
		"tls node gw-1":                       "",
	} {
		_, stderr, code := clitest.RunInProcess(t, commands, strings.Fields(line)...)
		if code != 0 || !strings.Contains(stderr, want) || want == "" && stderr != "" {
			t.Errorf("lockd %s: got exit code %d, stderr %q; want 0 and %q", line, code, stderr, want)
		}
	}
}
