package discoveryhttp

import (
	"strconv"
	"testing"

	"github.com/strata-coord/strata/coord/discovery"
)

func TestResponseBodyIsCachedUntilInstancesChange(t *testing.T) {
	var c bodyCache
	encodings := 0
	encode := func() []byte {
		encodings++
		return []byte(strconv.Itoa(encodings))
	}
	first, second := discovery.NewSet(nil), discovery.NewSet(nil)
	listing, targets := bodyKey{service: "api"}, bodyKey{service: "api", targets: true}
	for i, step := range []struct {
		key  bodyKey
		set  *discovery.Set
		want string
	}{
		{listing, first, "1"}, {listing, first, "1"}, {targets, first, "2"}, {listing, first, "1"},
		{listing, second, "3"}, {targets, second, "4"}, {listing, second, "3"},
	} {
		if got := string(c.get(step.key, step.set, encode)); got != step.want {
			t.Errorf("step %d: get(%+v) returned encoding %s, want %s", i, step.key, got, step.want)
		}
	}
}

func TestBodyCacheEvictsLeastRecentlyUsed(t *testing.T) {
	var c bodyCache
	set, text := discovery.NewSet(nil), make([]byte, maxCachedBytes/8)
	popular := bodyKey{service: "popular"}
	c.get(popular, set, func() []byte { return text })
	for port := range 100 {
		c.get(bodyKey{targets: true, port: strconv.Itoa(port)}, set, func() []byte { return text })
		c.get(popular, set, func() []byte {
			t.Error("the most recently used body was evicted")
			return text
		})
		if len(c.byKey) > 8 || c.bytes > maxCachedBytes {
			t.Fatalf("cache has %d bodies of %d bytes, want at most %d bytes",
				len(c.byKey), c.bytes, maxCachedBytes)
		}
	}
}
