//go:build linux

package fencing_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/integrations/internal/check"
)

type database struct {
	shell
	program  string // command that reads SQL from stdin and prints only rows
	bind     string // format string for the statement that binds a parameter
	transfer string // example script that runs transfer.sql
}

func TestPostgreSQL(t *testing.T) {
	t.Parallel()
	testSQL(t, database{startPostgreSQL(t), "psql -XAtq -v ON_ERROR_STOP=1", `\set %s %v`, example(t, "psql ")})
}

func TestSQLite(t *testing.T) {
	t.Parallel()
	requirePrograms(t, "sqlite3")
	const program = "sqlite3 -init /dev/null -bail -cmd '.timeout 60000' bank.db"
	testSQL(t, database{shell{t: t, dir: t.TempDir()}, program, ".parameter set :%s %v", example(t, "sqlite3 ")})
}

func testSQL(t *testing.T, db database) {
	_, err := db.query(
		`CREATE TABLE account (id INT PRIMARY KEY, balance INT); INSERT INTO account VALUES (7, 0) RETURNING id;`+
			example(t, "ALTER TABLE")+example(t, "CREATE TABLE"),
		nil,
	)
	check.OK(t, err)
	read, write := example(t, "SET fence = :token"), example(t, ":balance")
	updateRow := func(token uint64, change func([]byte) []byte) error {
		balance, err := db.query(read, map[string]any{"token": token})
		if err == nil {
			_, err = db.query(write, map[string]any{"token": token, "balance": string(change([]byte(balance)))})
		}
		return err
	}
	testHolders(t, updateRow)
	testReaders(t, db, updateRow)
	testTransactions(t, db)
}

func testReaders(t *testing.T, db database, updateRow updateFunc) {
	const floor uint64 = 2 * firstToken
	read := func(floor, token uint64) error {
		_, err := db.query(example(t, ":floor"), map[string]any{"floor": floor, "token": token})
		return err
	}
	write := pauseAfterRead(t, updateRow, floor-1)
	check.OK(t, read(floor, floor+1))
	check.OK(t, read(floor, floor))
	wantStale(t, "write after the next reader", write())
	check.OK(t, updateRow(floor+2, increment))
	wantStale(t, "read after the next writer", read(floor, floor+1))
}

func testTransactions(t *testing.T, db database) {
	check.OK(t, os.WriteFile(filepath.Join(db.dir, "transfer.sql"), []byte(example(t, "BEGIN;")), 0o600))
	_, err := db.query("UPDATE account SET balance = 100 RETURNING id;", nil)
	check.OK(t, err)
	for _, step := range []struct {
		token   uint64
		stale   bool
		balance int
	}{
		{firstToken, false, 90},
		{firstToken + 1, false, 80},
		{firstToken, true, 80},
		{firstToken, true, 80},
		{firstToken + 1, false, 70},
	} {
		_, transferErr := check.Output(db.command(step.token, db.transfer))
		balance, err := db.query("SELECT balance FROM account;", nil)
		check.OK(t, err)
		if strings.Contains(fmt.Sprint(transferErr), "stale_token") != step.stale ||
			balance != strconv.Itoa(step.balance) {
			t.Errorf("step %+v: got balance %s, error %v", step, balance, transferErr)
		}
	}
}

// query runs sql and returns the resulting rows. It returns guard.ErrStale if there are none.
func (db database) query(sql string, parameters map[string]any) (string, error) {
	var input strings.Builder
	for name, value := range parameters {
		fmt.Fprintf(&input, db.bind+"\n", name, value)
	}
	cmd := db.command(0, db.program)
	cmd.Stdin = strings.NewReader(input.String() + sql)
	rows, err := check.Output(cmd)
	if err == nil && rows == "" {
		err = guard.ErrStale
	}
	return strings.TrimSpace(rows), err
}

// startPostgreSQL starts a server that listens only on a Unix socket in a temporary directory.
func startPostgreSQL(t *testing.T) shell {
	requirePrograms(t, "psql", "initdb")
	initdb, err := exec.LookPath("initdb")
	check.OK(t, err)
	initdb, err = filepath.EvalSymlinks(initdb)
	check.OK(t, err)
	dir, err := os.MkdirTemp("", "postgres") //nolint:usetesting // another user cannot enter t.TempDir
	check.OK(t, err)
	t.Cleanup(func() { check.OK(t, os.RemoveAll(dir)) })
	var procAttr syscall.SysProcAttr
	if os.Geteuid() == 0 { // PostgreSQL cannot run as root
		const unprivilegedID = 65534
		procAttr.Credential = &syscall.Credential{Uid: unprivilegedID, Gid: unprivilegedID}
		check.OK(t, os.Chown(dir, unprivilegedID, unprivilegedID))
	}
	s := shell{t, dir, []string{"PGHOST=" + dir, "PGUSER=postgres", "PGDATA=data", "BIN=" + filepath.Dir(initdb)}}
	create := s.command(0, `"$BIN/initdb" --no-sync --auth=trust --username=postgres`)
	server := s.command(0, `exec "$BIN/postgres" -F -h '' -k "$PGHOST"`)
	create.SysProcAttr, server.SysProcAttr = &procAttr, &procAttr
	_, err = check.Output(create)
	check.OK(t, err)
	startServer(t, server, func() error { return s.command(0, "psql -c 'SELECT 1'").Run() })
	return s
}
