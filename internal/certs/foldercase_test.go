package certs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestAddRefusesNameThatFileSystemCannotTellApart(t *testing.T) {
	f, err := NewFolder(t.TempDir(), Year, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Add(Holder{Name: "Web"}, Year); err != nil {
		t.Fatal(err)
	}
	lower := filepath.Join(f.Dir, "web")
	if _, err := os.Stat(lower); err != nil { // imitate a file system that ignores case
		if err := os.Symlink("Web", lower); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := f.Add(Holder{Name: "web"}, Year); !errors.Is(err, ErrExists) {
		t.Errorf("Add(web) beside Web = %v, want ErrExists", err)
	}
	if _, made, err := f.Add(Holder{Name: "Web"}, Year); err != nil || made {
		t.Errorf("second Add(Web) = made %t, %v, want the existing certificate", made, err)
	}
}
