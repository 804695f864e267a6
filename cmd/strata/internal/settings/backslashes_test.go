package settings

import (
	"testing"

	"github.com/goccy/go-yaml"
)

func TestWindowsPathInDoubleQuotesIsRejected(t *testing.T) {
	for text, valid := range map[string]bool{
		`C:\Users\me\strata`: true, `'C:\temp\new'`: true, `"C:/temp/new"`: true, `"C:\\temp"`: true,
		`"C:\Users\me\strata"`: false, `"C:\temp\new"`: false, `".\backups"`: false,
		`"C:\Program Files"`: false, `"C:\Logs"`: false, `"C:\_data"`: false,
	} {
		var value string
		if err := yaml.Unmarshal([]byte(text), &value); err != nil {
			t.Fatalf("parse %s: %v", text, err)
		}
		if err := checkBackslashes("windows", []string{value}); (err == nil) != valid {
			t.Errorf("check of %s on Windows = %v, want valid = %t", text, err, valid)
		}
		if err := checkBackslashes("linux", []string{value}); err != nil {
			t.Errorf("check of %s on Linux = %v, want nil", text, err)
		}
	}
}
