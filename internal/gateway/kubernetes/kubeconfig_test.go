package kubernetes_test

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/gateway/kubernetes"
)

func TestKubeconfig(t *testing.T) {
	type options = kubernetes.KubeconfigOptions
	const plain, secure = "http://127.0.0.1:7443", "https://[::1]:7443"
	for _, tt := range []struct {
		options options
		want    string // part of the file or of the error
	}{
		{options{Server: plain + "/"}, "server: \"" + plain + "\"\nusers:\n- name: lockd\n  user: {}\n"},
		{options{Server: plain, Namespace: "123"}, "user: lockd\n    namespace: \"123\"\n"},
		{options{Server: secure}, "user:\n    username: \"anonymous\"\n"},
		{options{Server: secure, TokenFile: "C:\\a\nb: c"}, `tokenFile: "C:\\a\nb: c"`},
		{options{Server: secure, CertFile: "/c", KeyFile: "/k"}, "client-certificate: \"/c\"\n    client-key: \"/k\""},
		{options{Server: secure, TLSServerName: "g", CAFile: "/ca"}, "name: \"g\"\n    certificate-authority: \"/ca\""},
		{options{Server: "127.0.0.1:7443"}, "invalid server URL"},
		{options{Server: "https://:7443"}, "invalid server URL"},
		{options{Server: "https://a:b@127.0.0.1"}, "invalid server URL"},
		{options{Server: plain, Namespace: "A"}, "invalid namespace"},
		{options{Server: plain, TokenFile: "/t"}, "only over TLS"},
		{options{Server: plain, CAFile: "/ca"}, "require an https URL"},
		{options{Server: secure, CertFile: "/c"}, "must be used together"},
	} {
		file, err := kubernetes.Kubeconfig(tt.options)
		got := string(file)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("Kubeconfig(%+v) = %s\nwant %q in it", tt.options, got, tt.want)
		}
	}
}
