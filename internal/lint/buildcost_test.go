//go:build integration || long

package lint

import (
	"strings"
	"testing"
)

// The compiler instantiates every generic type that an imported type can reach, even through
// unexported fields and methods. Package coordtest uses coord.Node and coord.Config, as
// applications do, so its object file shows what each of their packages has to compile.
func TestUsersOfNodeDoNotCompileTheTiers(t *testing.T) {
	archive := runGo(t, ".", "list", "-tags=", "-export", "-f", "{{.Export}}", "./coord/coordtest")
	symbols := runGo(t, ".", "tool", "nm", strings.TrimSpace(archive))
	if !strings.Contains(symbols, " T "+module+"/coord/coordtest.NewCluster") {
		t.Fatal("go tool nm does not list the function coordtest.NewCluster")
	}
	for _, costly := range []string{module + "/internal/store/tree", "github.com/google/btree"} {
		if strings.Contains(symbols, " T "+costly+".") {
			t.Errorf("package coordtest compiles code of %s: no field or method of coord.Node or coord.Config may lead to a member, a strong.Tier or an eventual.Tier", costly)
		}
	}
}
