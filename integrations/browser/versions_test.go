package browser_test

import (
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
)

func TestVersionsWithoutGossip(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitFor(`[...document.querySelectorAll('#nodes ~ table [data-label=Version]')]
		.filter((e) => e.textContent !== '–').length === 3`)
}
