package agent

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestReadErrReportsUnavailableWithoutMemberOrCachedData(t *testing.T) {
	for name, tc := range map[string]struct {
		data   []tiers.Op
		mirror []string
		serves bool
	}{
		"nothing cached": {data: []tiers.Op{create("/config/a", "1")}},
		"empty route":    {mirror: []string{"/config"}},
		"missing znode":  {mirror: []string{"/config/a"}},
		"cached value":   {[]tiers.Op{create("/config/a", "1")}, []string{"/config"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.do(append([]tiers.Op{create("/config", "")}, tc.data...)...)
				a := c.open(Config{Dir: dir, Mirror: tc.mirror})
				if err := a.ReadErr(t.Context()); err != nil {
					t.Errorf("ReadErr() with a member = %v, want nil", err)
				}
				check := func(when string) {
					time.Sleep(time.Minute)
					err := a.ReadErr(t.Context())
					if tc.serves != (err == nil) ||
						err != nil && !errors.Is(err, tiers.ErrUnavailable) {
						t.Errorf("%s: ReadErr = %v, want serving = %v", when, err, tc.serves)
					}
				}
				time.Sleep(time.Minute)
				c.kill(0)
				check("without a member")
				if err := a.Close(); err != nil {
					t.Fatal(err)
				}
				a = c.open(Config{Dir: dir}) // loads its cache on demand
				check("after a restart")
			})
		})
	}
}
