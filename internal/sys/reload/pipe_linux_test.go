package reload

import (
	"fmt"
	"log/slog"
	"os"
	"testing"
)

func TestPipeIsNotReadAgain(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	w.WriteString("secret")
	w.Close()
	name := fmt.Sprintf("/proc/self/fd/%d", r.Fd())
	v, err := New([]string{name}, func() ([]byte, error) { return os.ReadFile(name) },
		slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := v.Reload(); err == nil || string(v.Get()) != "secret" {
		t.Errorf("Reload = %v, value %q, want an error and the first content", err, v.Get())
	}
}
