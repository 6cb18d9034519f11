package historystore_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

func TestCopyingFilesDoesNotExtendRetention(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		const name = "expires"
		isStored := func() (found bool) {
			for _, f := range n.fs.files("") {
				data, _ := n.fs.Read(f.Name, 0, f.Size)
				found = found || bytes.Contains(data, []byte(name))
			}
			return found
		}
		n.hold(name, time.Second, locktable.Expired)
		n.sleep(50 * time.Minute)
		n.stop()
		for _, f := range n.fs.files("") {
			n.fs.rewrite(f, bytes.Clone)
		}
		n.open()
		n.sleep(time.Minute)
		if !isStored() {
			t.Error("the record was deleted within the retention period")
		}
		n.sleep(30 * time.Minute)
		if isStored() {
			t.Error("the record is still stored after the retention period")
		}
	}, func(o *historystore.Options) { o.Retention = time.Hour })
}
