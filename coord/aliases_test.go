package coord

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// go doc does not show the fields of an aliased type, so the alias's comment must list them.
func TestCommentsOfAliasesListAllFields(t *testing.T) {
	for _, c := range []struct {
		file, alias string
		value       any
	}{
		{"routes.go", "Route", Route{}},
		{"routes.go", "RoutesError", RoutesError{}},
		{"routes.go", "DisputeError", DisputeError{}},
		{"changeroutes.go", "RouteChange", RouteChange{}},
		{"changeroutes.go", "RouteEffect", RouteEffect{}},
		{"changeroutes.go", "MovePlan", MovePlan{}},
		{"changeroutes.go", "AffectedClient", AffectedClient{}},
		{"status.go", "Member", Member{}},
		{"status.go", "Kept", Kept{}},
		{"refusals.go", "Refusal", Refusal{}},
		{"upgrade.go", "Upgrade", Upgrade{}},
		{"overview.go", "Metrics", Metrics{}},
		{"restoresubtree.go", "SubtreeOptions", SubtreeOptions{}},
	} {
		source, err := os.ReadFile(c.file)
		failOnError(t, err)
		comment := regexp.MustCompile(`(//.*\r?\n)+type ` + c.alias + ` = `).FindString(string(source))
		_, list, _ := strings.Cut(comment, "//   - ")
		for field := range reflect.TypeOf(c.value).Fields() {
			if !regexp.MustCompile(`\b` + field.Name + `\b`).MatchString(list) {
				t.Errorf("the comment of %s does not list the field %s", c.alias, field.Name)
			}
		}
	}
}
