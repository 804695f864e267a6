package discovery

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestStoredWeightIsReadFromStringOrNumber(t *testing.T) {
	for _, form := range []string{
		`{"addr":"a:1","meta":{"weight":%s,"zone":"b"}}`,
		`{"serviceEndpoint":{"host":"a","port":1},"metadata":{"weight":%s,"zone":"b"}}`,
		`{"address":"a","port":1,"payload":{"weight":%s,"zone":"b"}}`,
		`{"address":"a","port":1,"payload":{"@class":"` + springClass + `","metadata":{"weight":%s,"zone":"b"}}}`,
	} {
		for stored, want := range map[string]float64{
			`0`: minWeight, `"0"`: minWeight, `0.0`: minWeight, `"-0"`: minWeight, `" 0 "`: minWeight,
			`-1`: minWeight, `1e-9`: minWeight, `0.5`: 0.5, `"0.5"`: 0.5, `3`: 3, `1e6`: maxWeight,
			`""`: 1, `null`: 1, `"heavy"`: 1, `"NaN"`: 1, `true`: 1, `{}`: 1,
		} {
			data := fmt.Sprintf(form, stored)
			if i, _ := decode("a", []byte(data)); i.Weight != want || i.Zone != "b" {
				t.Errorf("decode(%s) has weight %v and zone %q, want %v and b", data, i.Weight, i.Zone, want)
			}
		}
	}
}

func TestExplicitInvalidWeightIsRefused(t *testing.T) {
	var created Instance
	for _, old := range []Instance{created, {Addr: "a:1"}, {Addr: "a:1", Weight: 0.1}} {
		changes := map[string]func(*Instance){}
		for _, text := range []string{"0", "0.0", "-1", "0,5", "0%", "abc", "NaN", ""} {
			changes["Meta "+text] = func(i *Instance) { i.Meta = map[string]string{metaWeight: text} }
		}
		if old.Addr != "" {
			changes["Weight 0"] = func(i *Instance) { i.Weight = 0 }
			if err := old.complete(&created, "api", registeredAt); err != nil {
				t.Fatal(err)
			}
		}
		for name, change := range changes {
			next := old.clone()
			next.Addr = "a:1"
			change(&next)
			if err := next.complete(&old, "api", registeredAt); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("%s after weight %v = %v, want ErrBadArguments", name, old.Weight, err)
			}
		}
	}
}

// Older releases read a stored 0 as 1, so it must not be written again.
func TestInstanceWithStoredZeroRegistersWithSmallestWeight(t *testing.T) {
	stored, _ := decode("a:1", []byte(`{"addr":"a:1","meta":{"weight":"0"}}`))
	i := stored.clone()
	err := i.complete(&Instance{}, "api", registeredAt)
	if want := `{"addr":"a:1","meta":{"weight":"0.001"}}`; err != nil || string(i.Data) != want {
		t.Errorf("data = %s, %v, want %s", i.Data, err, want)
	}
}

func TestPositiveWeightInMetaIsClamped(t *testing.T) {
	for text, want := range map[string]float64{"0.0001": minWeight, "2": 2, "5000": maxWeight} {
		i := Instance{Addr: "a:1", Meta: map[string]string{metaWeight: text}}
		if err := i.complete(&Instance{}, "api", registeredAt); err != nil || i.Weight != want {
			t.Errorf("weight for %q in Meta = %v, %v, want %v", text, i.Weight, err, want)
		}
	}
}
