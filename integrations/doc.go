// Package integrations is the root of a module that tests lockd with other systems, such as
// Kubernetes, Prometheus, Grafana and databases. It is a separate module so that programs that
// import lockd do not depend on those systems' libraries.
package integrations
