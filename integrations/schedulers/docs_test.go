//go:build unix

package schedulers_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/docgen"
)

const cronImport = `import { Cron } from "@nestjs/schedule";`

// cronDecorator replaces the import from NestJS. It calls the decorated method once.
const cronDecorator = `const Cron = (_: string): MethodDecorator => (target, key) =>
  void setImmediate(() => Reflect.get(target, key).call(target));`

// TestDocumentedExamples runs the examples in docs/cron.md with their default clients. Only the
// schedules are changed, so that the jobs run immediately.
func TestDocumentedExamples(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, language string
		old, new       string // old also identifies the example
		command        func(t *testing.T, source string) []string
	}{
		{"APScheduler threads", "python", `job("cron", minute=`, `job("cron", second=`, runPython("apscheduler")},
		{"APScheduler asyncio", "python", `, "cron", minute=`, `, "cron", second=`, runPython("apscheduler")},
		{"Celery", "python", "crontab(minute=0)", "1", func(t *testing.T, source string) []string {
			return runPython("celery")(t, source+"app.conf.task_always_eager = True\napp.Beat().run()\n")
		}},
		{"node-cron", "ts", `schedule("`, `schedule("* `, runTypeScript()},
		{"NestJS", "ts", cronImport, cronDecorator, runTypeScript("--experimentalDecorators")},
		{"gocron", "go", `"* * * * *", false`, `"* * * * * *", true`, runGo},
		{"Spring", "java", "@Scheduled", "", runJava("spring")},
		{"Quartz", "java", "implements Job", "", runJava("quartz")},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			blocks := docgen.Blocks(t, "../../docs/cron.md", test.language)
			i := slices.IndexFunc(blocks, func(block string) bool { return strings.Contains(block, test.old) })
			if i < 0 {
				t.Fatalf("no example contains %q", test.old)
			}
			args := test.command(t, strings.Replace(blocks[i], test.old, test.new, 1)+"\n")
			env := newEnvironment(t)
			p := env.start("example", args...)
			ran := regexp.MustCompile(`with token [1-9]`)
			env.waitUntil("the job's output", func() bool { return ran.MatchString(check.Read(t, p.log)) })
		})
	}
}

func runPython(module string) func(*testing.T, string) []string {
	return func(t *testing.T, source string) []string { return pythonCommand(t, module, "-c", source) }
}

func runTypeScript(flags ...string) func(*testing.T, string) []string {
	return func(t *testing.T, source string) []string {
		return []string{"node", compileTypeScript(t, source, flags...)}
	}
}

// goProgram has the code that docs/cron.md omits around its Go example.
const goProgram = `package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
)

func main() {
	c, err := client.New(client.Config{Endpoints: []string{os.Getenv("LOCKD_ENDPOINTS")}})
	if err != nil {
		log.Fatal(err)
	}
	%s
	select {}
}`

func runGo(t *testing.T, source string) []string {
	program := filepath.Join(t.TempDir(), "example")
	check.OK(t, os.WriteFile(program+".go", fmt.Appendf(nil, goProgram, source), 0o600))
	check.Run(t, "go", "run", "-exec=cp", program+".go", program) // unlike go build, go run caches the link
	return []string{program}
}
