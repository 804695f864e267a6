package rollout_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// rejectingCodec is a codec that cannot decode one document.
type rejectingCodec struct {
	config.Codec
	rejected string
}

func (c rejectingCodec) Decode(doc []byte, into any) error {
	if string(doc) == c.rejected {
		return errors.New("unsupported document")
	}
	return c.Codec.Decode(doc, into)
}

// stepUntil runs the controller until ok accepts the release "r", for at most a minute.
func (f *fleet) stepUntil(s *rollout.Steerer, ok func(*rollout.Record) bool) rollout.Record {
	f.Helper()
	var r rollout.Record
	for range 60 {
		err := f.runSteps(s, 1)
		f.must(nil, err)
		r, err = rollout.Get(f.Context(), f, "r")
		f.must(nil, err)
		if ok(&r) {
			return r
		}
	}
	f.Fatalf("release did not reach the expected state: it is %s in stage %d: %s", r.State, r.Stage, r.Why)
	return r
}

// The name of a rolled-back release becomes available again when its record is pruned. A Value that
// rejected the release during Bind must then accept a new release with that name.
func TestBindForgetsRejectionAfterReleaseEnds(t *testing.T) {
	withManualSteps(t, func(f *fleet) {
		s := rollout.NewSteerer(f)
		defer s.Forget()
		f.stepUntil(s, at(0))
		v, err := config.Bind[limits](f.Context(), config.On(f, config.Host{Name: "web-0"}),
			"/config/a", rejectingCodec{config.YAML, "max: 2"})
		f.must(nil, err)
		defer v.Close()
		if got := v.Load().Max; got != 1 {
			f.Fatalf("value after the rejection = %d, want the stable value 1", got)
		}
		f.wantState(f.stepUntil(s, ended), rollout.Back, "web-0: decode /config/a")

		// The controller removes a finished release from the plan after ten minutes.
		<-time.After(11 * time.Minute)
		f.must(nil, f.runSteps(s, 2))
		f.must(nil, data.Delete(f.Context(), f.asSuper(), tiers.OwnPath+"/rollouts/r"))

		// Without further steps, the release is not promoted, so only a canary can load its value.
		f.must(nil, f.begin("r", "max: 3", rollout.How{For: time.Minute}, "web-0"))
		f.stepUntil(s, at(0))
		<-time.After(3 * time.Second)
		if got := v.Load().Max; got != 3 {
			f.Errorf("value during the second release = %d, want the staged value 3", got)
		}
	})
}
