package kuberecord

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// maxResponseBytes exceeds the size of the largest object that Kubernetes stores by default.
const maxResponseBytes = 4 << 20

// handshakeTimeout ends a TLS handshake that continues after its request was canceled.
const handshakeTimeout = 10 * time.Second

var (
	errNotFound = errors.New("not found")
	errConflict = errors.New("conflict")

	errNoCredentials = errors.New("the credentials for the Kubernetes API cannot be read")
	errNoAddress     = errors.New("KUBERNETES_SERVICE_HOST is not set")
)

// An API is the Kubernetes API, as seen by a service account.
type API struct {
	Address string // host:port
	Dir     string // contains the files token, ca.crt and namespace
}

// InCluster returns the API of the pod of this process, with the token that the chart mounts.
func InCluster() API { return newAPI("/var/run/secrets/lockd") }

// InPod is like InCluster, but uses the token that Kubernetes mounts in a pod by default.
func InPod() API { return newAPI("/var/run/secrets/kubernetes.io/serviceaccount") }

func newAPI(dir string) API {
	api := API{Dir: dir}
	if host := os.Getenv("KUBERNETES_SERVICE_HOST"); host != "" {
		api.Address = net.JoinHostPort(host, os.Getenv("KUBERNETES_SERVICE_PORT"))
	}
	return api
}

// A client sends the requests of one operation over one connection.
type client struct {
	address, namespace, token string
	transport                 *http.Transport
}

// withClient calls f with a new client. It reads the files each time, because the kubelet rotates
// the token.
func (a API) withClient(f func(*client) error) error {
	if a.Address == "" {
		return errNoAddress
	}
	files := map[string]string{}
	for _, name := range []string{"token", "ca.crt", "namespace"} {
		text, err := os.ReadFile(filepath.Join(a.Dir, name))
		if err != nil {
			return fmt.Errorf("%w: %w", errNoCredentials, err)
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(files["ca.crt"])) // an invalid file fails the handshake
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: handshakeTimeout}
	defer transport.CloseIdleConnections()
	return f(&client{address: a.Address, namespace: files["namespace"], token: files["token"], transport: transport})
}

// A resource is a namespaced type of object.
type resource struct{ prefix, name string }

var (
	configMaps     = resource{"/api/v1", "configmaps"}
	endpointSlices = resource{"/apis/discovery.k8s.io/v1", "endpointslices"}
	secrets        = resource{"/api/v1", "secrets"}
	services       = resource{"/api/v1", "services"}
	statefulSets   = resource{"/apis/apps/v1", "statefulsets"}
)

// An object has the fields of a ConfigMap, the status of a StatefulSet, and the metadata of any
// other object.
type object struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Metadata   metadata          `json:"metadata"`
	Data       map[string]string `json:"data"`
	Immutable  bool              `json:"immutable,omitzero"`
	Status     struct {
		ReadyReplicas int `json:"readyReplicas"`
	} `json:"status,omitzero"`
}

type metadata struct {
	Name      string    `json:"name"`
	Namespace string    `json:"namespace,omitempty"`
	Created   time.Time `json:"creationTimestamp,omitzero"`
	// In a write, UID and Version are preconditions.
	UID         string            `json:"uid,omitempty"`
	Version     string            `json:"resourceVersion,omitempty"`
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
	Owners      []owner           `json:"ownerReferences,omitempty"`
}

// An owner is an object whose deletion also deletes its dependents.
type owner struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
}

func (c *client) get(ctx context.Context, kind resource, name string) (o object, err error) {
	err = c.read(ctx, kind, name, &o)
	return o, err
}

// read decodes an object into result.
func (c *client) read(ctx context.Context, kind resource, name string, result any) error {
	var o object
	text, err := c.send(ctx, http.MethodGet, kind, name, nil)
	if err == nil {
		err = errors.Join(json.Unmarshal(text, &o), json.Unmarshal(text, result))
	}
	if err == nil && o.Metadata.Created.IsZero() {
		err = errors.New("the response is not a Kubernetes object")
	}
	if err != nil {
		return fmt.Errorf("%s/%s cannot be read from the Kubernetes API: %w", kind.name, name, err)
	}
	return nil
}

// apply creates or changes an object with server-side apply.
func (c *client) apply(ctx context.Context, kind resource, name string, o any, query string) error {
	body, _ := json.Marshal(o) // never fails
	if _, err := c.send(ctx, http.MethodPatch, kind, name+"?"+query, body); err != nil {
		return fmt.Errorf("%s/%s cannot be written to the Kubernetes API: %w", kind.name, name, err)
	}
	return nil
}

// send returns the body of a successful response.
func (c *client) send(ctx context.Context, method string, kind resource, target string, body []byte) ([]byte, error) {
	url := fmt.Sprintf("https://%s%s/namespaces/%s/%s/%s", c.address, kind.prefix, c.namespace, kind.name, target)
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/apply-patch+yaml")
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return nil, err
	}
	switch response.StatusCode {
	case http.StatusOK, http.StatusCreated:
		return text, nil
	case http.StatusNotFound:
		return nil, errNotFound
	case http.StatusConflict:
		return nil, errConflict
	}
	var status struct {
		Message string `json:"message"`
	}
	_ = json.Unmarshal(text, &status) // the status code is sufficient
	return nil, &statusError{code: response.StatusCode, text: response.Status + ": " + status.Message}
}

// A statusError is a failure that the API server has reported.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

// isRejected reports whether the API server has rejected the credentials, the operation or the
// object of a request.
func isRejected(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && (e.code == http.StatusUnauthorized || e.code == http.StatusForbidden ||
		e.code == http.StatusUnprocessableEntity)
}
