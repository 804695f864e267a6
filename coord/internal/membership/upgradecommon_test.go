package membership

import (
	"testing"

	"github.com/strata-coord/strata/tiers/strong"
)

func TestCommonLevelIsSupportedByEveryMember(t *testing.T) {
	const newest = strong.NewestLevel
	all := []levelSupport{
		{Newest: newest + 1, heard: true},
		{Newest: newest, heard: true},
	}
	if got := commonLevel(all); got != newest {
		t.Errorf("commonLevel of levels %d and %d = %d, want %d", newest+1, newest, got, newest)
	}
	if got := commonLevel(append(all, levelSupport{})); got != 0 {
		t.Errorf("commonLevel with a member of an unknown release = %d, want 0", got)
	}
}
