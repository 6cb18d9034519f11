package redis_test

import (
	"strings"
	"testing"
)

func TestLongKeysHaveDistinctLocks(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		c, native := f.dial(), f.native()
		stem := "jobs/" + strings.Repeat("é", 253) // 511 bytes
		for _, db := range []int{0, 15, 2} {
			c.runf(`
				SELECT %d => +OK
				SET %sa v NX => +OK
				SET %[2]sa w NX => $-1
				SET %[2]sb w NX => +OK
				GETDEL %[2]sa => "v"
				SET %[2]sab v NX => -ERR 'set' failed...
				SET "%[2]s\n" v NX => -ERR 'set' failed...`, db, stem)
		}
		var names []string
		for lock, err := range native.List(t.Context(), "db2/"+stem[:425]) {
			check(t, err)
			names = append(names, lock.Name)
		}
		if len(names) != 1 {
			t.Fatalf("got the locks %q, want one that starts like its key", names)
		}
		c.runf("DEL %s => -ERR lockd reserves...", strings.TrimPrefix(names[0], "db2/"))

		fits := strings.Repeat("k", 508)
		c.runf("SET %s v NX => +OK", fits)
		_, err := native.Get(t.Context(), "db2/"+fits)
		check(t, err)
	})
}
