package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"time"
)

const (
	imageUser = 65532
	dataDir   = "/var/lib/lockd"

	indexType    = "application/vnd.oci.image.index.v1+json"
	manifestType = "application/vnd.oci.image.manifest.v1+json"
	configType   = "application/vnd.oci.image.config.v1+json"
	layerType    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// object is a JSON object. Its keys are encoded in sorted order.
type object = map[string]any

// image is a single-layer container image without a base image.
type image struct {
	source        source
	platform      platform
	config, layer file
}

func newImage(s source, b binary, licenses []byte) (image, error) {
	var root bytes.Buffer
	if err := writeTar(&root, imageRoot(b.data, licenses), s.time); err != nil {
		return image{}, err
	}
	config := encode(object{
		"created": s.time, "os": b.OS, "architecture": b.Arch, "config": containerConfig(s),
		"rootfs":  object{"type": "layers", "diff_ids": []string{digest(root.Bytes())}},
		"history": []object{{"created": s.time, "created_by": "make release"}},
	})
	return image{source: s, platform: b.platform, config: blob(config), layer: blob(compress(root.Bytes()))}, nil
}

// writeOCI writes a tar archive in the OCI image layout.
func (i image) writeOCI(w io.Writer) error {
	manifest := blob(encode(object{
		"schemaVersion": 2, "mediaType": manifestType,
		"config": descriptor(configType, i.config), "layers": []object{descriptor(layerType, i.layer)},
	}))
	entry := descriptor(manifestType, manifest)
	entry["platform"] = i.platform
	entry["annotations"] = object{"org.opencontainers.image.ref.name": i.name()}
	return i.write(w, manifest,
		regularFile("oci-layout", encode(object{"imageLayoutVersion": "1.0.0"})),
		regularFile("index.json",
			encode(object{"schemaVersion": 2, "mediaType": indexType, "manifests": []object{entry}})))
}

// writeDocker writes a tar archive in the "docker save" format. Some Docker versions cannot load
// the OCI layout, and tools may drop the health check from an OCI image.
func (i image) writeDocker(w io.Writer) error {
	manifest := []object{{"Config": i.config.name, "RepoTags": []string{i.name()}, "Layers": []string{i.layer.name}}}
	return i.write(w, regularFile("manifest.json", encode(manifest)))
}

func (i image) write(w io.Writer, extra ...file) error {
	return writeTar(w, append([]file{directory("blobs/"), directory("blobs/sha256/"), i.config, i.layer}, extra...),
		i.source.time)
}

func (i image) name() string { return "lockd:" + i.source.version }

func imageRoot(executable, licenses []byte) []file {
	return []file{
		regularFile("LICENSES", licenses),
		directory("etc/"),
		regularFile("etc/group", fmt.Appendf(nil, "lockd:x:%d:\n", imageUser)),
		regularFile("etc/passwd",
			fmt.Appendf(nil, "lockd:x:%d:%d:lockd:%s:/sbin/nologin\n", imageUser, imageUser, dataDir)),
		{name: "tmp/", mode: 0o1777},
		directory("usr/"),
		directory("usr/bin/"),
		{name: "usr/bin/lockd", mode: 0o755, data: executable},
		directory("var/"),
		directory("var/lib/"),
		{name: dataDir[1:] + "/", mode: 0o750, owner: imageUser},
	}
}

func containerConfig(s source) object {
	return object{
		"User":       fmt.Sprintf("%d:%d", imageUser, imageUser),
		"Entrypoint": []string{"lockd"},
		"Cmd":        []string{"serve"},
		"Env":        []string{"PATH=/usr/bin", "LOCKD_DATA_DIR=" + dataDir},
		"Volumes":    object{dataDir: object{}},
		"ExposedPorts": object{
			"7400/tcp": object{},
			"7401/tcp": object{},
			"7402/tcp": object{},
			"7402/udp": object{},
			"7403/tcp": object{},
		},
		"Healthcheck": object{
			"Test":        []string{"CMD", "lockd", "health"},
			"Interval":    10 * time.Second,
			"Timeout":     10 * time.Second,
			"Retries":     3,
			"StartPeriod": 5 * time.Minute, // allow time to load the state from disk
		},
		"Labels": object{
			"org.opencontainers.image.title":    "lockd",
			"org.opencontainers.image.version":  s.version,
			"org.opencontainers.image.revision": s.commit,
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
}

func directory(name string) file { return file{name: name, mode: 0o755} }

func blob(data []byte) file {
	return regularFile(fmt.Sprintf("blobs/sha256/%x", sha256.Sum256(data)), data)
}

func digest(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func descriptor(mediaType string, f file) object {
	return object{"mediaType": mediaType, "digest": digest(f.data), "size": len(f.data)}
}

func encode(v any) []byte {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		panic(fmt.Sprintf("encode %v: %v", v, err))
	}
	return append(data, '\n')
}
