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

func TestUpdateIsSharedOnlyByStreamsWithTheSamePreviousSet(t *testing.T) {
	var c bodyCache
	var encodings uint64
	encode := func() ([]byte, uint64) {
		encodings++
		return nil, encodings
	}
	older, previous, set := discovery.NewSet(nil), discovery.NewSet(nil), discovery.NewSet(nil)
	for i, step := range []struct {
		from *discovery.Set
		want uint64
	}{{previous, 1}, {previous, 1}, {older, 2}} {
		if got := c.getStep(bodyKey{event: true, update: true}, step.from, set, encode).index; got != step.want {
			t.Errorf("step %d: getStep returned encoding %d, want %d", i, got, step.want)
		}
	}
}
