package discovery

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// registeredAt is the registration time of the instances in these tests.
var registeredAt = time.Date(2026, 12, 18, 10, 0, 0, 250e6, time.UTC)

// compact removes insignificant white space from JSON.
func compact(text string) string {
	var b bytes.Buffer
	if json.Compact(&b, []byte(text)) != nil {
		return text
	}
	return b.String()
}

// springURIText is the JSON of Spring's default URI specification.
const springURIText = `{"parts":[
	{"value":"scheme","variable":true},{"value":"://","variable":false},
	{"value":"address","variable":true},{"value":":","variable":false},
	{"value":"port","variable":true}]}`

func TestDecodeReadsEveryRegistrationFormat(t *testing.T) {
	for _, x := range []struct {
		name, data string
		want       Instance // without ID and Data; a Weight of 0 means 1
	}{
		{"10.0.0.5:80", `{"addr":"10.0.0.5:80"}`, Instance{Addr: "10.0.0.5:80"}},
		{"api-3", `{"addr":"10.0.0.5:80","id":"api-3","meta":{"zone":"b","weight":"0.5"}}`,
			Instance{Addr: "10.0.0.5:80", Zone: "b", Weight: 0.5,
				Meta: map[string]string{"zone": "b", "weight": "0.5"}}},
		{"api-4", `{"addr":"[::1]:80","ports":{"admin":81,"none":0},"load":0.5,"state":"draining",
			"since":"2026-12-18T10:00:00.25Z","by":"ops","why":"a new disk","later":[1]}`,
			Instance{Addr: "[::1]:80", Ports: map[string]int{"admin": 81}, Load: 0.5,
				State: Draining, Since: registeredAt, By: "ops", Why: "a new disk"}},
		{"api-5", `{"addr":"a:1","state":"of a later release","meta":{"x":1,"y":"z"}}`,
			Instance{Addr: "a:1", State: Warning, Meta: map[string]string{"x": "", "y": "z"}}},
		{"member_0000000001", `{"serviceEndpoint":{"host":"10.0.0.5","port":80},
			"additionalEndpoints":{"admin":{"host":"10.0.0.5","port":81},
				"far":{"host":"10.0.0.6","port":82}},"status":"ALIVE","shard":3}`,
			Instance{Addr: "10.0.0.5:80", Ports: map[string]int{"admin": 81}, Form: FormServerSet,
				Meta: map[string]string{"shard": "3"}}},
		{"member_0000000002", `{"serviceEndpoint":{"host":"2001:db8::1","port":80},
			"additionalEndpoints":{},"status":"STOPPING","metadata":{"zone":"b"}}`,
			Instance{Addr: "[2001:db8::1]:80", State: Draining, Form: FormServerSet, Zone: "b",
				Meta: map[string]string{"zone": "b"}}},
		{"c803e2ff", `{"name":"api","id":"c803e2ff","address":"10.0.0.5","port":80,"sslPort":443,
			"payload":{"@class":"com.example.Payload","zone":"b","cores":8,"deep":{"a":1}},
			"registrationTimeUTC":1797588000250,"serviceType":"DYNAMIC","uriSpec":null}`,
			Instance{Addr: "10.0.0.5:80", Form: FormCurator, Since: registeredAt, Zone: "b",
				Ports: map[string]int{"ssl": 443},
				Meta:  map[string]string{"zone": "b", "cores": "8"}}},
		{"c803e2f0", `{"name":"api","id":"c803e2f0","address":"10.0.0.5","port":null,
			"sslPort":443,"payload":null,"registrationTimeUTC":0,"serviceType":"DYNAMIC",
			"enabled":false}`,
			Instance{Addr: "10.0.0.5:443", Form: FormCurator, State: Draining,
				Ports: map[string]int{"ssl": 443}}},
		{"c803e2f1", `{"name":"api","id":"c803e2f1","address":"host","port":8004,"sslPort":null,
			"payload":{"@class":"org.springframework.cloud.zookeeper.discovery.ZookeeperInstance",
				"id":"application-1","name":"api",
				"metadata":{"instance_status":"OUT_OF_SERVICE","version":"2"}},
			"registrationTimeUTC":1797588000250,"serviceType":"DYNAMIC",
			"uriSpec":` + springURIText + `}`,
			Instance{Addr: "host:8004", Form: FormSpring, Since: registeredAt, State: Draining,
				Version: "2",
				Meta:    map[string]string{"instance_status": "OUT_OF_SERVICE", "version": "2"}}},
		// If the data has no known format, the znode's name is the address.
		{"web:9090", `http/json`, Instance{Addr: "web:9090", Form: FormOther}},
		{"web:9091", ``, Instance{Addr: "web:9091", Form: FormOther}},
		{"web:9092", `{"port":80}`, Instance{Addr: "web:9092", Form: FormOther}},
		{"web:9093", `{"addr":"a:1"`, Instance{Addr: "web:9093", Form: FormOther}},
		{"web:9094", `{"serviceEndpoint":{"host":"a","port":99999}}`,
			Instance{Addr: "web:9094", Form: FormOther}},
		{"web:9095", `{"address":"a"}`, Instance{Addr: "web:9095", Form: FormOther}},
	} {
		x.want.ID, x.want.Data = x.name, []byte(x.data)
		if x.want.Weight == 0 {
			x.want.Weight = 1
		}
		got, ok := decode(x.name, []byte(x.data))
		if !ok || !reflect.DeepEqual(got, x.want) {
			t.Errorf("decode(%s)\n = %+v\nwant %+v", x.data, got, x.want)
		}
	}
	weights := `{"vector":[{"select":"member=member_1","weight":0.5}]}`
	if _, ok := decode("vector_0000000001", []byte(weights)); ok {
		t.Error("decode(Finagle weight vector) returned an instance, want none")
	}
}

func TestEncodeMatchesEachNativeFormat(t *testing.T) {
	full := Instance{
		Addr: "10.0.0.5:80", Zone: "b", Weight: 0.5, Version: "2", State: Draining,
		Ports: map[string]int{"ssl": 443}, Meta: map[string]string{"shard": "3"},
	}
	for form, want := range map[Form]string{
		FormStrata: `{"addr":"10.0.0.5:80",
			"meta":{"shard":"3","version":"2","weight":"0.5","zone":"b"},
			"ports":{"ssl":443},"state":"draining"}`,
		FormServerSet: `{"serviceEndpoint":{"host":"10.0.0.5","port":80},
			"additionalEndpoints":{"ssl":{"host":"10.0.0.5","port":443}},
			"status":"STOPPING","shard":3,"metadata":{"version":"2","weight":"0.5","zone":"b"}}`,
		FormCurator: `{"name":"api","id":"10.0.0.5:80","address":"10.0.0.5","port":80,
			"sslPort":443,"payload":{"shard":"3","version":"2","weight":"0.5","zone":"b"},
			"registrationTimeUTC":1797588000250,"serviceType":"DYNAMIC","uriSpec":null,
			"enabled":false}`,
		FormSpring: `{"name":"api","id":"10.0.0.5:80","address":"10.0.0.5","port":80,
			"sslPort":443,"payload":{
				"@class":"org.springframework.cloud.zookeeper.discovery.ZookeeperInstance",
				"id":"10.0.0.5:80","name":"api","metadata":{"instance_status":"OUT_OF_SERVICE",
				"shard":"3","version":"2","weight":"0.5","zone":"b"}},
			"registrationTimeUTC":1797588000250,"serviceType":"DYNAMIC",
			"uriSpec":` + springURIText + `}`,
	} {
		i := full.clone()
		i.Form = form
		err := i.complete(&Instance{}, "api", registeredAt)
		if want = compact(want); err != nil || string(i.Data) != want {
			t.Errorf("%v: complete() = %v, data:\n%s\nwant:\n%s", form, err, i.Data, want)
		}
		back, _ := decode(i.ID, i.Data)
		delete(back.Meta, metaStatus)
		if back.Addr != full.Addr || back.Zone != "b" || back.Weight != 0.5 ||
			back.Version != "2" || back.State != Draining || back.Form != form ||
			back.AddrOf("ssl") != "10.0.0.5:443" || !maps.Equal(back.Meta, i.Meta) {
			t.Errorf("%v: decoded instance = %+v, want %+v", form, back, full)
		}
	}
	member := Instance{Addr: "10.0.0.5:80", Form: FormServerSet}
	err := member.complete(&Instance{}, "api", registeredAt)
	number, ok := strings.CutPrefix(member.ID, "member_")
	if err != nil || !ok || strings.Trim(number, "0123456789") != "" {
		t.Errorf("server set member ID = %q, %v, want member_NUMBER", member.ID, err)
	}
}

func TestInvalidInstancesAreRejected(t *testing.T) {
	for _, bad := range []Instance{
		{Addr: "a:1", Weight: -1}, {Addr: "a:1", Weight: 1001},
		{Addr: "a:1", Ports: map[string]int{"x": 0}},
		{Addr: "a:1", Ports: map[string]int{"x": 65536}}, {Addr: "a", Form: FormServerSet},
		{Addr: "a:http", Form: FormCurator}, {Addr: ":80", Form: FormSpring},
		{Addr: "a:1", Form: FormOther},
	} {
		if err := bad.complete(&Instance{}, "api", registeredAt); !errors.Is(err,
			tiers.ErrBadArguments) {
			t.Errorf("complete(%+v) = %v, want ErrBadArguments", bad, err)
		}
	}
}

// FuzzDecode checks that any decoded instance is within the limits, and survives a round trip.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{
		`{"addr":"a:1","state":"warning","since":"2026-12-18T10:00:00Z","ports":{"x":1},"load":9}`,
		`{"serviceEndpoint":{"host":"a","port":1},"shard":1,"metadata":{"weight":"3"}}`,
		`{"id":"i","address":"a","port":1,"payload":{"a":1e99,"weight":true},"enabled":false}`,
		`{"vector":[]}`, `http/json`, `{"addr":"a:1","weight":"x"}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		i, ok := decode("name", data)
		if !ok {
			return
		}
		if i.Addr == "" || !(i.Weight >= minWeight && i.Weight <= maxWeight) ||
			len(i.Why) > maxWhy {
			t.Fatalf("decode() = %+v, want an address, and a weight and reason within the limits",
				i)
		}
		if i.Form == FormOther {
			return
		}
		again := i.clone()
		if err := again.complete(&Instance{}, "s", registeredAt); err != nil {
			if i.Form == FormStrata {
				t.Fatalf("encode the instance decoded from %s: %v", data, err)
			}
			return // Curator and server sets cannot represent this address
		}
		if !json.Valid(again.Data) {
			t.Fatalf("encoded data = %s, want valid JSON", again.Data)
		}
		back, ok := decode("name", again.Data)
		if !ok || back.Addr != i.Addr || back.Form != i.Form || back.Zone != i.Zone ||
			back.Weight != i.Weight || !maps.Equal(back.Ports, i.Ports) ||
			i.Form == FormStrata && (back.State != i.State || back.Why != i.Why) {
			t.Fatalf("decode(%s) = %+v,\nbut %+v after a round trip", data, i, back)
		}
	})
}

func TestCuratorPayloadKeepsAllDigitsOfLong(t *testing.T) {
	t.Parallel()
	i, _ := decode("a", []byte(`{"address":"10.0.0.5","port":80,
		"payload":{"node":1541815603606036481,"weight":2.0,"limit":1E3}}`))
	want := map[string]string{"node": "1541815603606036481", "weight": "2", "limit": "1000"}
	if !maps.Equal(i.Meta, want) {
		t.Errorf("Meta = %v, want %v", i.Meta, want)
	}
}
