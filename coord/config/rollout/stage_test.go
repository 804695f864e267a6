package rollout_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/tiers"
)

func TestOnlyStoredStageMayHaveSeveralPercentages(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		for _, text := range []string{"1%,10%,100%", "1,10,100%", "1%, web-1, 100 %", "100%,100%"} {
			if s, err := rollout.ParseStage(text); err == nil {
				f.Errorf("ParseStage(%q) = %v, want an error", text, s)
			}
			if how, err := rollout.ParseHow([]byte("stage: " + text)); err == nil {
				f.Errorf("ParseHow with the stage %q = %v, want an error", text, how)
			}
			var r rollout.Record
			if err := json.Unmarshal([]byte(`{"stages":["`+text+`"]}`), &r); err != nil || r.Stages[0].Percent != 100 {
				f.Errorf("stored stage %q = %v, %v, want 100%%", text, r.Stages, err)
			}
		}
		how := rollout.How{Stages: []rollout.Stage{{Hosts: []string{"1%"}, Percent: 100}}}
		if err := f.begin("r", "max: 2", how); !errors.Is(err, tiers.ErrBadArguments) {
			f.Errorf("Begin with a second percentage among the hosts = %v, want ErrBadArguments", err)
		}
	})
}

func TestParseHowRefusesZeroBakeTime(t *testing.T) {
	if how, err := rollout.ParseHow([]byte("for: 0s")); err == nil {
		t.Errorf("ParseHow = %+v, want an error", how)
	}
}

func TestOnlyStoredStageMayHaveLabelWithoutValue(t *testing.T) {
	for _, text := range []string{"zone=", "zone= ", "web-1,zone=,10%"} {
		if s, err := rollout.ParseStage(text); err == nil {
			t.Errorf("ParseStage(%q) = %v, want an error", text, s)
		}
		if err := new(rollout.Stage).UnmarshalText([]byte(text)); err != nil {
			t.Errorf("UnmarshalText(%q) = %v, want success", text, err)
		}
	}
}
