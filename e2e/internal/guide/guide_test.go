//go:build integration || long

package guide

import (
	"slices"
	"testing"
)

func TestCodeBlocksExtractsIndentedAndFencedBlocks(t *testing.T) {
	page := "text\n\n    a \\\n      b\n\n1. item\n    continued\n\n       c\n\n" +
		"   ```sh\n   d\n\n   e\n   ```\n"
	want := []string{"a \\\n  b\n", "c\n", "d\n\ne\n"}
	if got := CodeBlocks(page); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
