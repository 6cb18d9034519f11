package kubernetes

import (
	"runtime"
	"time"
)

// The gateway reports the Kubernetes version whose Lease API it was tested against.
const (
	kubernetesMajor = "1"
	kubernetesMinor = "34"
)

// An object is a JSON object without a Go type of its own.
type object = map[string]any

// versionInfo returns the response to GET /version.
func versionInfo(lockdVersion string) object {
	return object{
		"major": kubernetesMajor, "minor": kubernetesMinor,
		"gitVersion": "v" + kubernetesMajor + "." + kubernetesMinor + ".0+lockd",
		"gitCommit":  lockdVersion, "gitTreeState": "", "buildDate": "",
		"goVersion": runtime.Version(), "compiler": runtime.Compiler, "platform": runtime.GOOS + "/" + runtime.GOARCH,
	}
}

// discoveryDocuments returns, by path, the documents from which kubectl finds the Lease resource.
func discoveryDocuments() map[string]object {
	version := object{"groupVersion": groupVersion, "version": "v1"}
	apiGroup := object{
		"kind": "APIGroup", "apiVersion": "v1", "name": group,
		"versions": []object{version}, "preferredVersion": version,
	}
	return map[string]object{
		"/api":           {"kind": "APIVersions", "versions": []string{}, "serverAddressByClientCIDRs": []object{}},
		"/apis":          {"kind": "APIGroupList", "apiVersion": "v1", "groups": []object{apiGroup}},
		"/apis/" + group: apiGroup,
		"/apis/" + groupVersion: {
			"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": groupVersion,
			"resources": []object{{
				"name": resource, "singularName": "lease", "kind": leaseKind, "namespaced": true,
				"verbs": []string{"create", "get", "patch", "update"},
			}},
		},
	}
}

// namespaceObject returns a Namespace. Every namespace exists. After a Lease was not found, kubectl
// requests its namespace, and would otherwise report that as missing.
func namespaceObject(name string) object {
	return object{
		"kind": "Namespace", "apiVersion": "v1",
		"metadata": object{"name": name}, "status": object{"phase": "Active"},
	}
}

// table returns the columns that "kubectl get" prints for l.
func (l *lease) table(now time.Time) object {
	age := "<unknown>"
	if created := l.Metadata.CreationTimestamp; !created.IsZero() {
		age = max(now.Sub(created), 0).Truncate(time.Second).String()
	}
	return object{
		"kind": "Table", "apiVersion": "meta.k8s.io/v1",
		"metadata": object{"resourceVersion": l.Metadata.ResourceVersion},
		"columnDefinitions": []object{
			{"name": "Name", "type": "string", "format": "name"},
			{"name": "Holder", "type": "string"},
			{"name": "Age", "type": "string"},
			{"name": "Token", "type": "string"},
		},
		"rows": []object{{
			"cells":  []string{l.Metadata.Name, l.Spec.HolderIdentity, age, l.Metadata.Annotations[tokenAnnotation]},
			"object": l,
		}},
	}
}
