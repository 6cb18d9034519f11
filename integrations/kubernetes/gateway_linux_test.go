package kubernetes_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
)

// addGateway enables the gateway for a default installation. It acquires a lock through one
// gateway pod and releases it through the other.
func addGateway(t *testing.T, c *cluster) {
	c.install("")
	revision := c.statefulSet().Status.UpdateRevision
	c.follow(c.procedure("Gateway"))
	checkEqual(t, "revision of the StatefulSet", c.statefulSet().Status.UpdateRevision, revision)

	names, err := c.try("kubectl get pods --selector app.kubernetes.io/name=lockd-gateway --output name")
	check.OK(t, err)
	pods := strings.Fields(strings.ReplaceAll(names, "pod/", ""))
	auth := "AUTH " + string(c.secret("lockd-client")["credential"])
	if reply := c.redis(pods[0], "SET job me NX"); !strings.HasPrefix(reply, "-NOAUTH") {
		t.Errorf("SET without a credential: got %q, want NOAUTH", reply)
	}
	checkEqual(t, "reply to SET", c.redis(pods[0], auth, "SET job me NX"), "+OK")
	checkEqual(t, "reply to DEL", c.redis(pods[1], auth, "DEL job"), ":1")
}

// redis sends inline commands to a gateway pod, and returns the last reply.
func (c *cluster) redis(pod string, commands ...string) (reply string) {
	c.t.Helper()
	conn, err := c.lab.Dial(0)(c.t.Context(), net.JoinHostPort(c.lab.Addr(c.process(pod).host).String(), "7379"))
	check.OK(c.t, err)
	config := c.clientTLS()
	config.ServerName = "lockd-gateway." + c.namespace + ".svc"
	conn = tls.Client(conn, config)
	defer func() { _ = conn.Close() }()
	check.OK(c.t, conn.SetDeadline(time.Now().Add(waitTimeout)))
	replies := bufio.NewReader(conn)
	for _, command := range commands {
		_, err = io.WriteString(conn, command+"\r\n")
		check.OK(c.t, err)
		reply, err = replies.ReadString('\n')
		check.OK(c.t, err)
	}
	return strings.TrimSpace(reply)
}
