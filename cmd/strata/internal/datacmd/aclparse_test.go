package datacmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/api"
)

func TestParseACL(t *testing.T) {
	const bob = "digest:bob:fyVmFCwVbTJYrznoSu1koqYEYF0=:rw"
	for text, want := range map[string]string{
		"world:anyone:r auth::arwdc":     "[world:anyone:r auth::cdrwa]",
		"x509:CN=web,O=Example:r," + bob: "[x509:CN=web,O=Example:r " + bob + "]",
		"ip:2001:db8::/32:w,sasl:bob:":   "[ip:2001:db8::/32:w sasl:bob:]",
	} {
		acl, err := parseACL(strings.Fields(text))
		if got := fmt.Sprint(api.FormatACL(acl)); err != nil || got != want {
			t.Errorf("parseACL(%q) = %s, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "world:anyone", "world:anyone:x", "digest:bob:hunter2:r",
		"digest:bob:x:r", "auth:bob:hunter2:r", "super::r"} {
		_, err := parseACL([]string{text})
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("parseACL(%q) = %v, want an error without the password", text, err)
		}
	}
}
