//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestRunShowsUpdatesValidationAndRollback(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	for _, want := range []string{
		"two clients: {NewCheckout:true Limit:520}",
		`line 1: limit: want int, found "many"`,
		`after "limit: 600": {NewCheckout:false Limit:600}`,
		"stage 1%: web-", "rolled back: 1 of 1 canary instances of /services/shop became unhealthy",
		"all requests are rejected", "all 100 shops are healthy",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, out.String())
		}
	}
}
