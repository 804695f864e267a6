package data_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func TestAgentCreatesSequentialAndExpiringTTLZnodes(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx, agent := t.Context(), nodes[3]
		const ttl = 20*time.Second + time.Nanosecond
		var expiring, lasting []string
		for _, route := range []string{"/app", "/config", "/services"} {
			create := func(name string, opts ...data.CreateOption) string {
				t.Helper()
				path, stat, err := data.Create(ctx, agent, route+name, []byte("v"), opts...)
				if err != nil || !strings.HasPrefix(path, route+name) || stat.DataLength != 1 {
					t.Fatalf("Create(%s) = %s, %+v, %v", route+name, path, stat, err)
				}
				return path
			}
			first := create("/queue/", data.Sequential())
			second := create("/queue/", data.Sequential(), data.TTL(ttl))
			if len(first) != len(route+"/queue/")+10 || second <= first {
				t.Errorf("sequential paths = %s, %s; want increasing numbers", first, second)
			}
			lasting = append(lasting, first, create("/plain"))
			expiring = append(expiring, second, create("/cache/a", data.TTL(ttl)))
			_, _, err := data.Create(ctx, agent, route+"/plain", nil)
			wantOpError(t, err, tiers.ErrNodeExists, route+"/plain")
		}
		wantExistence := func(paths []string, want error) {
			t.Helper()
			for _, path := range paths {
				if _, err := data.Stat(ctx, agent, path); !errors.Is(err, want) {
					t.Errorf("Stat(%s) = %v, want %v", path, err, want)
				}
			}
		}
		<-time.After(ttl - 5*time.Second)
		wantExistence(expiring, nil)
		<-time.After(90 * time.Second)
		wantExistence(expiring, tiers.ErrNoNode)
		wantExistence(append(lasting, "/app/cache"), nil)

		large := make([]byte, defaultMaxTxn+1)
		if _, stat, err := data.Create(ctx, agent, "/large", large); int(stat.DataLength) != len(large) {
			t.Errorf("Create with a large value = %+v, %v", stat, err)
		}
		_, _, err := data.Create(ctx, agent, "/large-", large, data.Sequential())
		wantOpError(t, err, tiers.ErrTooLarge, "/large-")
	})
}

func TestCreateRejectsInvalidArguments(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		for path, option := range map[string]data.CreateOption{
			"/zero": data.TTL(0), "/negative": data.TTL(-1), "/long": data.TTL(tiers.MaxTTL + 1),
			"/slash/": data.TTL(time.Second), "/a//": data.Sequential(), "": data.Sequential(),
		} {
			_, _, err := data.Create(t.Context(), tr, path, nil, option)
			wantOpError(t, err, tiers.ErrBadArguments, path)
		}
	})
}
