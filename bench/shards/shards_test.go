package main

import (
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/bench/member"
)

func TestMain(m *testing.M) {
	member.Be()
	os.Exit(m.Run())
}

func TestQuick(t *testing.T) {
	var out strings.Builder
	if err := run(t.Context(), quick, &out); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(out.String(), "\n"); n != 11 {
		t.Errorf("%d lines:\n%s", n, out.String())
	}
}
