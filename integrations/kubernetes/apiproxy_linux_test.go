package kubernetes_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"

	"github.com/lockd/lockd/integrations/internal/check"
)

// apiHost is the name under which pods reach the API server.
const apiHost = "kubernetes.default.svc"

// An apiFault is a failure of the network between the pods and the API server.
type apiFault = int32

const (
	apiIsHealthy apiFault = iota
	apiIsDown
	apiLosesWriteResponses // a write takes effect, but its sender receives an error
)

// A patchRequest is a recorded request, which a test can send again.
type patchRequest struct {
	uri    string
	header http.Header
	body   string
}

// serveAPI forwards the requests of pods, with their own credentials, to the API server.
func (k *kubelet) serveAPI() {
	target, err := url.Parse(apiServer)
	check.OK(k.t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport, proxy.ErrorLog = k.cp.client.Transport, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Method != http.MethodGet && k.apiFault.Load() == apiLosesWriteResponses {
			return errors.New("response lost")
		}
		return nil
	}
	server := &http.Server{ErrorLog: proxy.ErrorLog}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if k.apiFault.Load() == apiIsDown {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if r.Method == http.MethodPatch {
			body, _ := io.ReadAll(r.Body) // the API server rejects a partial body
			r.Body = io.NopCloser(bytes.NewReader(body))
			k.patches.Store(r.URL.Query().Get("fieldManager"),
				&patchRequest{r.URL.RequestURI(), r.Header.Clone(), string(body)})
		}
		proxy.ServeHTTP(w, r)
	})
	k.dns.records["api"] = map[string][]netip.Addr{apiHost + "." + domain: {k.lab.Addr(0)}}
	listener, err := k.lab.Listen(0, k.lab.Addr(0).String()+":443")
	check.OK(k.t, err)
	k.wg.Go(func() { k.report(server.ServeTLS(listener, k.cp.dir+"/tls.crt", k.cp.dir+"/tls.key")) })
	k.wg.Go(func() {
		<-k.t.Context().Done()
		_ = server.Close()
	})
}
