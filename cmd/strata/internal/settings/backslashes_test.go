package settings

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/document"
)

func TestWindowsPathInDoubleQuotesIsRejected(t *testing.T) {
	for text, valid := range map[string]bool{
		`C:\Users\me\strata`: true, `'C:\temp\new'`: true, `"C:/temp/new"`: true, `"C:\\temp"`: true,
		`"C:\Users\me\strata"`: false, `"C:\temp\new"`: false, `".\backups"`: false,
		`"C:\Program Files"`: false, `"C:\Logs"`: false, `"C:\_data"`: false,
	} {
		entries, err := document.ParseEntries([]byte("data-dir: " + text))
		if err != nil {
			if valid || !strings.Contains(err.Error(), "single quotes") {
				t.Errorf("parse %s = %v, want valid = %t, or advice to use single quotes", text, err, valid)
			}
			continue
		}
		value := entries[0].Value.Text
		if err := checkBackslashes("windows", []string{value}); (err == nil) != valid {
			t.Errorf("check of %s on Windows = %v, want valid = %t", text, err, valid)
		}
		if err := checkBackslashes("linux", []string{value}); err != nil {
			t.Errorf("check of %s on Linux = %v, want nil", text, err)
		}
	}
}
