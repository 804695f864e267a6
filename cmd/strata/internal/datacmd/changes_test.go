package datacmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func TestWatchAfterPrintsWholeCommitWithItsCursor(t *testing.T) {
	state := data.Znode{Path: "/a", Value: []byte("1\n"), Stat: tiers.Stat{Czxid: 3, Mzxid: 0x1f, DataLength: 2}}
	commit := data.Commit{Zxid: 0x1f, Hidden: 2, Changes: []data.Change{
		{Path: "/a", New: state}, {Path: "/b", Old: state},
	}}
	const znode = `{"value":"1\n","version":0,"size":2,"created_zxid":"0x3","changed_zxid":"0x1f"}`
	for format, want := range map[string]string{
		"text": "present /a \"1\\n\"\ndeleted /b\ncommit 0x1f\n",
		"json": `{"zxid":"0x1f","changes":[{"path":"/a","old":null,"new":` + znode +
			`},{"path":"/b","old":` + znode + `,"new":null}],"hidden":2}` + "\n",
	} {
		var out strings.Builder
		if err := printCommit(&out, &commit, format); err != nil || out.String() != want {
			t.Errorf("%s output = %s, %v; want %s", format, &out, err, want)
		}
	}
}
