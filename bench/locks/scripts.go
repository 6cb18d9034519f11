package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
)

// language is a worker in a language other than Go.
type language struct {
	script    string // file in scriptsDir
	install   installFunc
	libraries []string // libraries that the worker needs besides the lockd client
	flags     []string // flags of the JVM
}

// installFunc copies a worker and the lockd client from the repository at root into the new
// directory dir. It returns the worker's command and a description of the versions.
type installFunc func(ctx context.Context, l *language, root, dir string) (_ []string, versions string, err error)

var (
	python     = &language{"pairs.py", installPython, []string{"redis"}, nil}
	typescript = &language{"pairs.ts", installTypeScript, []string{"ioredis", "redlock"}, nil}
	java       = &language{"Pairs.java", installJava, nil, []string{logOnlyErrors}}

	pythonBreadth     = &language{"breadth.py", installPython, []string{"opentelemetry-sdk"}, nil}
	typescriptBreadth = &language{"breadth.ts", installTypeScript, []string{"@opentelemetry"}, nil}
	// The optimizing compiler would use more CPU time in a short window than the operation does.
	javaBreadth = &language{"Breadth.java", installJava, nil, []string{"-XX:TieredStopAtLevel=1"}}
)

// scriptsDir is the directory of the workers' source, relative to the root of the repository.
const scriptsDir = "bench/locks/scripts"

// prepareScripts installs the workers that the trials need in subdirectories of parent, and returns
// their commands. It writes progress to w.
func prepareScripts(ctx context.Context, trials []trial, parent string, w io.Writer) (map[*language][]string, error) {
	commands := map[*language][]string{}
	for _, t := range trials {
		l := t.language
		if l == nil || commands[l] != nil {
			continue
		}
		root, err := rig.ModuleDir(ctx, lockd.module)
		if err != nil {
			return nil, err
		}
		dir, err := filepath.Abs(filepath.Join(parent, strings.ReplaceAll(l.script, ".", "-")))
		if err != nil {
			return nil, err
		}
		command, versions, err := l.install(ctx, l, root, dir)
		if err != nil {
			return nil, fmt.Errorf("prepare trial %s: %w", t.name, err)
		}
		fmt.Fprintln(w, "prepared", versions)
		commands[l] = command
	}
	return commands, nil
}

// installPython uses the first python3 on the PATH that has the required packages.
func installPython(ctx context.Context, l *language, root, dir string) (_ []string, versions string, err error) {
	const probe = `import importlib.metadata, msgpack, platform, sys
libraries = (f"with {name} {importlib.metadata.version(name)}" for name in sys.argv[1:])
print(sys.executable, platform.python_version(), *libraries)`
	for _, binDir := range filepath.SplitList(os.Getenv("PATH")) {
		interpreter := filepath.Join(binDir, "python3")
		out, err := exec.CommandContext(ctx, interpreter, append([]string{"-c", probe}, l.libraries...)...).Output()
		if err != nil {
			continue
		}
		err = errors.Join(
			os.CopyFS(dir, os.DirFS(filepath.Join(root, scriptsDir))),
			os.CopyFS(filepath.Join(dir, "lockd"), os.DirFS(filepath.Join(root, "client/python/lockd"))))
		return []string{interpreter, filepath.Join(dir, l.script)}, string(bytes.TrimSpace(out)), err
	}
	return nil, "", fmt.Errorf("python3 with msgpack and %s is %w (see .ci/install)",
		strings.Join(l.libraries, " and "), errNotInstalled)
}

// installTypeScript builds the client as an installation of its package does. The worker imports
// the package by name, which Node.js resolves through the package.json in dir. Only the worker's own
// libraries are visible there, because the client loads the OpenTelemetry API if it can.
func installTypeScript(ctx context.Context, l *language, root, dir string) (_ []string, versions string, err error) {
	version, err := exec.CommandContext(ctx, "node", "--version").Output()
	if err != nil {
		return nil, "", fmt.Errorf("node is %w: %w", errNotInstalled, err)
	}
	var libraries []string
	for _, name := range l.libraries {
		libraries = append(libraries, filepath.Join(root, "bench/node_modules", name))
	}
	binDir, modules := filepath.Join(root, "node_modules/.bin"), filepath.Join(dir, "node_modules")
	tsc := filepath.Join(binDir, "tsc")
	for _, file := range append([]string{tsc}, libraries...) {
		if _, err := os.Stat(file); err != nil {
			return nil, "", fmt.Errorf("%s is %w (run npm ci in the repository's root and in bench)",
				file, errNotInstalled)
		}
	}
	if err := os.MkdirAll(modules, 0o700); err != nil {
		return nil, "", err
	}
	script := filepath.Join(dir, scriptsDir, strings.TrimSuffix(l.script, ".ts"))
	for _, step := range [][]string{
		{"cp", "-r", "--parents", "package.json", "client/typescript", scriptsDir, dir},
		append([]string{"ln", "-s", "-t", modules}, libraries...),
		{"env", "PATH=" + binDir + ":" + os.Getenv("PATH"), "node", filepath.Join(dir, "client/typescript/build.mjs")},
		{tsc, "--ignoreConfig", "--noCheck", "--noResolve", "--module", "nodenext", script + ".ts"},
	} {
		if err := runIn(ctx, root, step[0], step[1:]...); err != nil {
			return nil, "", err
		}
	}
	return []string{"node", script + ".js"}, "node " + string(bytes.TrimSpace(version)), nil
}

// logOnlyErrors is the JVM flag that silences the informational logs of ZooKeeper and Curator.
const logOnlyErrors = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"

// debianClassPath returns the class path of the named jars from Debian's packages. Their manifests
// add their dependencies.
func debianClassPath(names ...string) string {
	var jars []string
	for _, name := range names {
		jars = append(jars, "/usr/share/java/"+name+".jar")
	}
	return strings.Join(jars, ":")
}

// installJava compiles the worker. The compiler finds the client's source on the class path.
func installJava(ctx context.Context, l *language, root, dir string) (_ []string, versions string, err error) {
	version, err := exec.CommandContext(ctx, "javac", "--version").Output()
	if err != nil {
		return nil, "", fmt.Errorf("javac is %w: %w", errNotInstalled, err)
	}
	versions = string(bytes.TrimSpace(version))
	for _, library := range []string{"curator-recipes", "zookeeper"} {
		jars, _ := filepath.Glob(debianClassPath(library + "-[0-9]*")) // the pattern is valid
		if jars == nil {
			return nil, "", fmt.Errorf("%s is %w (on Debian, install libcurator-recipes-java)",
				debianClassPath(library), errNotInstalled)
		}
		versions += ", " + filepath.Base(jars[0])
	}
	packages := os.DirFS(filepath.Join(root, "client/java/src/main/java/io"))
	if err := os.CopyFS(filepath.Join(dir, "io"), packages); err != nil {
		return nil, "", err
	}
	classPath := dir + ":" + debianClassPath("curator-recipes", "jackson-databind", "slf4j-simple")
	err = runIn(ctx, root, "javac", "-encoding", "UTF-8", "-cp", classPath, "-d", dir, scriptsDir+"/"+l.script)
	class := strings.TrimSuffix(l.script, ".java")
	return slices.Concat([]string{"java", "-cp", classPath}, l.flags, []string{class}), versions, err
}

// runIn runs a command in dir. If the command fails, the error includes its output.
func runIn(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, bytes.TrimSpace(out))
	}
	return nil
}
