package settings

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/certtest"
)

func TestHalfWrittenCheckCAKeepsCAs(t *testing.T) {
	first := certtest.Issue(t, nil, certtest.Spec{Name: "first", CA: true})
	second := certtest.Issue(t, nil, certtest.Spec{Name: "second", CA: true})
	ca := &CheckCA{name: filepath.Join(t.TempDir(), "ca.pem")}
	certtest.Write(t, ca.name, certtest.PEM(first, second))
	if err := ca.Load(slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	want := ca.tlsConfig().RootCAs

	certtest.Write(t, ca.name, append(certtest.PEM(first), certtest.PEM(second)[:300]...))
	if err := ca.file.Reload(); err != nil || ca.file.ReloadErr() == nil {
		t.Errorf("Reload = %v and ReloadErr = %v, want only the latter to fail", err, ca.file.ReloadErr())
	}
	if !ca.tlsConfig().RootCAs.Equal(want) {
		t.Error("the CAs have changed, want both to stay trusted")
	}
}
