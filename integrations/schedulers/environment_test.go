//go:build unix

package schedulers_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	pollInterval = 50 * time.Millisecond
	waitTimeout  = 2 * time.Minute
)

// An environment is a cluster, and a working directory for the processes that use it.
type environment struct {
	t       *testing.T
	dir     string
	cluster *testcluster.Cluster
	client  *client.Client
}

func newEnvironment(t *testing.T) *environment {
	t.Helper()
	return newClusterEnvironment(t, 1)
}

func newClusterEnvironment(t *testing.T, nodes int) *environment {
	t.Helper()
	cluster := testcluster.Start(t, nodes, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir, c.Disk = true, "", &lockd.MemoryDisk{}
	})
	c, err := client.New(client.Config{Endpoints: cluster.Endpoints()})
	check.OK(t, err)
	env := &environment{t: t, dir: t.TempDir(), cluster: cluster, client: c}
	t.Cleanup(func() {
		_ = c.Close(t.Context()) // the node may be down
		if t.Failed() {
			for _, name := range []string{"events", "calls"} {
				lines, _ := os.ReadFile(filepath.Join(env.dir, name))
				t.Logf("%s:\n%s", name, tail(string(lines)))
			}
		}
	})
	return env
}

// A process is a program that runs in its own process group.
type process struct {
	log  string // path of the file that receives its output
	kill func() // kills the group and waits for the program to exit
}

// start runs a program until the test ends. The name becomes its holder identity.
func (env *environment) start(name string, args ...string) *process {
	env.t.Helper()
	output, err := os.Create(filepath.Join(env.dir, name+".log"))
	check.OK(env.t, err)
	cmd := check.Command(env.t, args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = env.dir, output, output
	// The program must not contact a broker or a cluster that the test did not start.
	inherited := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "CELERY_") || strings.HasPrefix(variable, "LOCKD_")
	})
	endpoints := strings.Join(env.cluster.Endpoints(), ",")
	cmd.Env = append(inherited, "CELERY_BROKER_URL=memory://", "LOCKD_ENDPOINTS="+endpoints,
		"LOCKD_IDENTITY="+name, "PYTHONPATH="+must(filepath.Abs("../../client/python")), "TZ=UTC")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	check.OK(env.t, cmd.Start())
	p := &process{log: output.Name(), kill: sync.OnceFunc(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the program may have exited
		_ = cmd.Wait()
	})}
	env.t.Cleanup(func() {
		p.kill()
		check.OK(env.t, output.Close())
		if env.t.Failed() {
			env.t.Logf("output of %s:\n%s", name, tail(check.Read(env.t, p.log)))
		}
	})
	return p
}

func (env *environment) waitUntil(what string, done func() bool) {
	env.t.Helper()
	ctx, cancel := context.WithTimeout(env.t.Context(), waitTimeout)
	defer cancel()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for !done() {
		if ctx.Err() != nil {
			env.t.Fatalf("timed out waiting for %s", what)
		}
		<-poll.C
	}
}

// tail returns the last lines of text.
func tail(text string) string {
	lines := strings.SplitAfter(text, "\n")
	return strings.Join(lines[max(len(lines)-60, 0):], "")
}

// pythonCommand returns a command line for the first python3 on the PATH that can import module.
func pythonCommand(t *testing.T, module string, args ...string) []string {
	t.Helper()
	return append([]string{prereq.Python(t, "msgpack, "+module), "-Bu"}, args...)
}

// packageDir contains the lockd npm package, which the first test that needs it builds. TestMain
// creates and removes the directory.
var (
	packageDir   string
	packageBuild sync.Once
	packageBuilt bool
)

// buildPackage builds the npm package in packageDir, unless another test has done so.
func buildPackage(t *testing.T, root string) {
	t.Helper()
	packageBuild.Do(func() {
		check.OK(t, os.CopyFS(packageDir+"/client/typescript", os.DirFS(root+"/client/typescript")))
		check.OK(t, os.WriteFile(packageDir+"/package.json", []byte(check.Read(t, root+"/package.json")), 0o600))
		check.OK(t, os.Symlink(root+"/node_modules", packageDir+"/node_modules"))
		build := check.Command(t, "node", packageDir+"/client/typescript/build.mjs")
		build.Env = append(os.Environ(), "PATH="+root+"/node_modules/.bin:"+os.Getenv("PATH"))
		_, err := check.Output(build)
		check.OK(t, err)
		packageBuilt = true
	})
	if !packageBuilt {
		t.Fatal("another test failed to build the npm package")
	}
}

// compileTypeScript compiles a program in a project that has the lockd and node-cron packages, and
// returns the path of the result.
func compileTypeScript(t *testing.T, source string, flags ...string) string {
	t.Helper()
	root, dir := must(filepath.Abs("../..")), t.TempDir()
	modules := filepath.Join(dir, "node_modules")
	check.OK(t, os.Mkdir(modules, 0o700))
	for name, target := range map[string]string{
		"lockd":     packageDir,
		"node-cron": root + "/integrations/node_modules/node-cron",
		"@types":    root + "/node_modules/@types",
	} {
		if _, err := os.Stat(target); err != nil {
			prereq.Missing(t, "run npm ci in the repository root and in integrations: "+err.Error())
		}
		check.OK(t, os.Symlink(target, filepath.Join(modules, name)))
	}
	buildPackage(t, root)
	check.OK(t, os.WriteFile(filepath.Join(dir, "main.mts"), []byte(source), 0o600))
	compile := check.Command(t, root+"/node_modules/.bin/tsc",
		append(flags, "--strict", "--skipLibCheck", "--module", "nodenext", "--types", "node", "main.mts")...)
	compile.Dir = dir
	_, err := check.Output(compile)
	check.OK(t, err)
	return filepath.Join(dir, "main.mjs")
}
