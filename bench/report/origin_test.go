package report

import (
	"bytes"
	"strings"
	"testing"
)

func TestReportsNameCommitAndBuildOfEachRow(t *testing.T) {
	r := run(t)
	readme, _ := readmeAndChart(t, r, Availability{})
	checkContents(t, readme, map[string]bool{"from the plain build of commit abc.": true, "(1)": false})

	busy := []Sample{value("disk10-busy-follower", Strata, "p50", 0.02)}
	r = r.UpdatedWith(&Run{Commit: "superseded", Samples: busy}).
		UpdatedWith(&Run{Commit: "def", Build: ProfileGuided, Samples: busy})
	var stored bytes.Buffer
	if err := r.Write(&stored); err != nil {
		t.Fatal(err)
	}
	r, err := Read(&stored)
	if err != nil {
		t.Fatal(err)
	}
	readme, _ = readmeAndChart(t, r, Availability{})
	checkContents(t, readme, map[string]bool{
		"| Writes from 64 clients that pipeline requests (1) |":                            true,
		"| A write beside other writes, with 10 ms fsyncs (2) | 20 ms |":                   true,
		"(1) the plain build of commit abc and (2) the profile-guided build of commit def": true,
	})
	var page strings.Builder
	if err := WritePage(&page, r); err != nil {
		t.Fatal(err)
	}
	checkContents(t, page.String(), map[string]bool{
		"with the plain build of commit abc.": true, "superseded": false,
		"with the profile-guided build of commit def, measured disk10-busy-follower.": true,
	})
}
