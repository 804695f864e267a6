//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestUneditedDraftChangesNothing(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	args := []string{"config", "release", "draft", "/config/missing"}
	for path, value := range map[string]string{
		"/config/large":  strings.Repeat("x", 4<<20+1),
		"/config/binary": "\x00\xff\xfe",
		"/config/text":   "\n\tindented\r\n\n",
	} {
		if code, _, errs := runWithStdin(value, "set", path, "-"); code != 0 {
			t.Fatalf("set %s: %s", path, errs)
		}
		args = append(args, path)
	}
	code, draft, errs := runWithStdin("", args...)
	if code != 0 {
		t.Fatalf("draft: %s", errs)
	}
	code, out, errs := runWithStdin(draft, "config", "release", "apply", "-")
	if code != 0 || out != "no changes\n" {
		t.Errorf("apply: exit %d\n%s%s", code, out, errs)
	}
}
