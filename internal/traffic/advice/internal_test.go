package advice

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestAdviserIgnoresInternalZnodes(t *testing.T) {
	for path, reported := range map[string]bool{
		tiers.OwnPath + "/reports/sale/web-1,live.X": false,
		tiers.PiecesPath + "/chunk":                  true,
		tiers.OwnPath + "gem":                        true,
	} {
		feed := newFeeder()
		for range 2 * minRepeats {
			feed.send("10.0.0.1", "setData", path, constant)
			feed.send("10.0.0.2", "getData", path)
		}
		if found := feed.Findings(10); len(found) > 0 != reported {
			t.Errorf("findings for %s = %v, want any: %v", path, found, reported)
		}
	}
}
