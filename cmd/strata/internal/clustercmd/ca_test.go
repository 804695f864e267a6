package clustercmd

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/certtest"
)

func TestCAReportsLifetimeThatIntermediateShortens(t *testing.T) {
	dir := t.TempDir()
	root := certtest.Issue(t, nil, certtest.Spec{Name: "root", CA: true})
	team := certtest.Issue(t, root, certtest.Spec{Name: "team", CA: true, Lifetime: 2 * certs.Year})
	team.Install(t, dir+"/ca")
	note := "expire with the intermediate CA on " + team.NotAfter.Format(time.DateOnly)
	for _, step := range []struct {
		args string
		want bool
	}{
		{"--agent web", true},
		{"--agent web", false}, // keeps the certificate
		{"--renew", true},
		{"--renew --years 1", false},
	} {
		var out strings.Builder
		cmd := NewCA()
		cmd.SetOut(&out)
		cmd.SetArgs(append(strings.Fields(step.args), "--dir", dir))
		if err := cmd.Execute(); err != nil {
			t.Fatalf("ca %s: %v", step.args, err)
		}
		if got := strings.Contains(out.String(), note); got != step.want {
			t.Errorf("ca %s printed %q: %v, want %v:\n%s", step.args, note, got, step.want, &out)
		}
	}
}
