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
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
)

// language is a language other than Go in which clients are measured.
type language struct {
	name string
	// install copies the worker and the lockd client from the repository at root into the new
	// directory dir. It returns the worker's command and a description of the versions.
	install func(ctx context.Context, root, dir string) (command []string, versions string, err error)
}

var (
	python     = &language{"python", installPython}
	typescript = &language{"typescript", installTypeScript}
	java       = &language{"java", installJava}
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
		dir, err := filepath.Abs(filepath.Join(parent, l.name))
		if err != nil {
			return nil, err
		}
		command, versions, err := l.install(ctx, root, dir)
		if err != nil {
			return nil, fmt.Errorf("prepare trial %s: %w", t.name, err)
		}
		fmt.Fprintln(w, "prepared", versions)
		commands[l] = command
	}
	return commands, nil
}

// installPython uses the first python3 on the PATH that has the required modules.
func installPython(ctx context.Context, root, dir string) (command []string, versions string, err error) {
	const probe = `import msgpack, platform, redis.asyncio, sys
print(f"{sys.executable} {platform.python_version()} with redis-py {redis.__version__}")`
	for _, binDir := range filepath.SplitList(os.Getenv("PATH")) {
		interpreter := filepath.Join(binDir, "python3")
		out, err := exec.CommandContext(ctx, interpreter, "-c", probe).Output()
		if err != nil {
			continue
		}
		err = errors.Join(
			os.CopyFS(dir, os.DirFS(filepath.Join(root, scriptsDir))),
			os.CopyFS(filepath.Join(dir, "lockd"), os.DirFS(filepath.Join(root, "client/python/lockd"))))
		return []string{interpreter, filepath.Join(dir, "pairs.py")}, string(bytes.TrimSpace(out)), err
	}
	return nil, "", fmt.Errorf("python3 with msgpack and redis-py 4.2 or later is %w "+
		"(on Debian, install python3-msgpack and python3-redis)", errNotInstalled)
}

// installTypeScript builds the client as an installation of its package does. The worker imports
// the package by name, which Node.js resolves through the package.json in dir.
func installTypeScript(ctx context.Context, root, dir string) (command []string, versions string, err error) {
	version, err := exec.CommandContext(ctx, "node", "--version").Output()
	if err != nil {
		return nil, "", fmt.Errorf("node is %w: %w", errNotInstalled, err)
	}
	binDir, libraries := filepath.Join(root, "node_modules/.bin"), filepath.Join(root, "bench/node_modules")
	tsc := filepath.Join(binDir, "tsc")
	for _, file := range []string{tsc, filepath.Join(libraries, "redlock")} {
		if _, err := os.Stat(file); err != nil {
			return nil, "", fmt.Errorf("%s is %w (run npm ci in the repository's root and in bench)",
				file, errNotInstalled)
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, "", err
	}
	script := filepath.Join(dir, scriptsDir, "pairs")
	for _, step := range [][]string{
		{"cp", "-r", "--parents", "package.json", "client/typescript", scriptsDir, dir},
		{"ln", "-s", libraries, dir},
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
func installJava(ctx context.Context, root, dir string) (command []string, versions string, err error) {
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
	err = runIn(ctx, root, "javac", "-encoding", "UTF-8", "-cp", classPath, "-d", dir, scriptsDir+"/Pairs.java")
	return []string{"java", "-cp", classPath, logOnlyErrors, "Pairs"}, versions, err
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
