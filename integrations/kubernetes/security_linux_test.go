package kubernetes_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/releases"
)

// secret returns the content of a Secret, or nil if it does not exist.
func (c *cluster) secret(name string) map[string][]byte {
	var secret core.Secret
	err := c.cp.call(c.t.Context(), http.MethodGet, c.path("secrets/"+name), nil, &secret)
	if !isNotFound(err) {
		check.OK(c.t, err)
	}
	return secret.Data
}

// clientTLS returns a configuration that trusts the CA in the clients' Secret.
func (c *cluster) clientTLS() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.secret(c.name + "-client")["ca.crt"])
	return &tls.Config{RootCAs: roots}
}

// generateSecrets follows the manual to create the Secrets for pods that cannot.
func (c *cluster) generateSecrets() {
	c.t.Helper()
	c.follow(c.procedure("Generate the Secrets manually"))
}

// installSecureCluster follows the notes of a plain installation, and checks what a pod without a
// credential can do.
func installSecureCluster(t *testing.T, c *cluster) {
	notes, err := c.try(helmInstall + `--wait --set-json 'allow.http=[{"podSelector":{}}]'`)
	check.OK(t, err)
	_, notes, _ = strings.Cut(notes, "first lock")
	commands := regexp.MustCompile(`kubectl --namespace \S+ (exec .*)`).FindAllStringSubmatch(notes, -1)
	checkEqual(t, "number of commands in the notes", len(commands), 2)
	for _, command := range commands {
		c.run("kubectl " + command[1])
	}
	check.OK(t, c.startLoad()())

	anonymous := c.clientConfig()
	anonymous.Credential = nil
	lockClient, err := client.New(anonymous)
	check.OK(t, err)
	if _, err := lockClient.Lock(t.Context(), "a"); !strings.Contains(fmt.Sprint(err), "anonymous") {
		t.Errorf("lock without a credential: got %v, want an error for the anonymous identity", err)
	}
	check.OK(t, lockClient.Close(t.Context()))

	generated := c.secret("lockd-generated")
	for _, request := range []struct {
		path, identity string
		want           int
	}{
		{"/metrics", "metrics", http.StatusOK},
		{"/snapshot", "metrics", http.StatusForbidden},
		{"/snapshot", "client", http.StatusForbidden},
		{"/snapshot", "", http.StatusUnauthorized},
	} {
		got := c.getStatus(request.path, generated[request.identity+".credential"])
		checkEqual(t, "status of "+request.path+" for "+request.identity, got, request.want)
	}

	c.wantFailure("helm upgrade lockd packaging/helm/lockd --reuse-values --set insecure=true", "turn off TLS")
	c.createLease()
	c.follow(c.procedure("Replace the generated Secrets"))
	c.waitRollout()
	c.checkLease("lockd-0")
	if string(c.secret("lockd-client")["credential"]) == string(generated["client.credential"]) {
		t.Error("the new Secrets have the old credential")
	}
	check.OK(t, c.startLoad()())
}

// getStatus sends a request from another pod to the HTTP port of lockd-0, and returns its status.
func (c *cluster) getStatus(path string, credential []byte) int {
	c.t.Helper()
	url := "https://lockd-0.lockd." + c.namespace + ".svc:7403" + path
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, url, nil)
	check.OK(c.t, err)
	if credential != nil {
		request.Header.Set("Authorization", "Bearer "+string(credential))
	}
	response, err := newHTTPClient(c.dial, c.clientTLS()).Do(request)
	check.OK(c.t, err)
	_, _ = io.Copy(io.Discard, response.Body) // only the status matters
	check.OK(c.t, response.Body.Close())
	return response.StatusCode
}

// secureOpenRelease follows the manual to secure a cluster whose clients keep running.
func secureOpenRelease(t *testing.T, c *cluster) {
	c.install("--set insecure=true")
	c.monitorQuorum()
	steps := c.procedure("Secure an open release")
	stop := c.startLoad()
	c.generateSecrets()
	c.run(steps[0])
	check.OK(t, stop())
	stop = c.startLoad() // with the clients' Secret
	c.follow(steps[1:])
	c.waitRollout()
	check.OK(t, stop())
	checkEqual(t, "insecure", envOf(c.object("lockd-0").Spec)["LOCKD_INSECURE"], "")
}

// addLatestRelease builds the image of the latest release, and returns the path of its chart.
func (c *cluster) addLatestRelease() (chart string, latest releases.Release) {
	latest = releases.Latest(c.t)
	source := checkOutRelease(c.t, latest)
	c.images["lockd:"+latest.Version] = buildImage(c.t, source, "./cmd/lockd")
	return source + "/packaging/helm/lockd", latest
}

// syncFromOpenRelease applies the rendered chart over an open release.
func syncFromOpenRelease(t *testing.T, c *cluster) {
	old, _ := c.addLatestRelease()
	c.run("helm template lockd " + old + " | kubectl apply -f -")
	c.waitRollout()
	c.monitorQuorum()
	stop := c.startLoad()
	generation := c.statefulSet().Generation
	const apply = "kubectl apply -k packaging/kubernetes"
	c.wantFailure(apply, "updates to statefulset spec")
	checkEqual(t, "generation of the StatefulSet", c.statefulSet().Generation, generation)

	// If the StatefulSet is replaced by force, its first pod waits and the others keep serving.
	c.run("kubectl delete statefulset/lockd --cascade=orphan\n" + apply)
	c.waitLog("lockd-2", "set insecure=true")
	checkEqual(t, "generated Secret", c.secret("lockd-generated"), nil)
	c.run("kubectl delete statefulset/lockd --cascade=orphan")

	c.run(c.procedure("Upgrade an open release")[1])
	c.waitRollout()
	check.OK(t, stop())
}

// upgradeFromSecureRelease returns a scenario in which a release with its own Secrets needs no
// step, and has a gossip key afterward.
func upgradeFromSecureRelease(values string) func(*testing.T, *cluster) {
	return func(t *testing.T, c *cluster) {
		old, _ := c.addLatestRelease()
		c.flags = []string{"--credential-file=/etc/lockd/access/admin.credential"}
		c.createSecrets()
		c.run("kubectl create secret generic lockd-client --from-file=ca.crt=tls.crt --from-literal=credential=" +
			adminCredential)
		c.run("helm install lockd " + old + " --set " + values)
		c.waitRollout()
		c.monitorQuorum()
		stop := c.startLoad()
		c.wantFailure("helm upgrade lockd packaging/helm/lockd --set image.tag=next", "add --reuse-values")
		c.upgrade("")
		c.waitRollout()
		check.OK(t, stop())
		checkEqual(t, "number of keyrings", len(c.findOnVolumes("data/gossip.keyring")), 3)
	}
}
