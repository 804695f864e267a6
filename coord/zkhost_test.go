package coord

import (
	"slices"
	"testing"
)

func TestLocalPathsOmitStrongRoutes(t *testing.T) {
	routes := []Route{
		{Prefix: "/", Tier: TierStrong}, {Prefix: "/config", Tier: TierReadonly},
		{Prefix: "/locks", Tier: TierStrong}, {Prefix: "/services", Tier: TierEventual},
	}
	if got, want := localPaths(routes), []string{"/config", "/services"}; !slices.Equal(got, want) {
		t.Errorf("localPaths = %v, want %v", got, want)
	}
}
