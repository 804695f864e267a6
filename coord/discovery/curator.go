package discovery

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"strconv"
	"time"
)

// curator is the JSON form of a ServiceInstance in Curator's x-discovery. It omits the "id" field,
// which Strata's own format decodes with the same meaning.
type curator struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Port    *int   `json:"port"`
	SSLPort *int   `json:"sslPort"`
	// Payload is an arbitrary JSON object, to which Jackson adds the Java class name.
	Payload      json.RawMessage `json:"payload"`
	RegisteredAt int64           `json:"registrationTimeUTC"` // milliseconds
	ServiceType  string          `json:"serviceType"`
	URISpec      *uriSpec        `json:"uriSpec"`
	// Enabled is written only if it is false, because readers before Curator 3 do not know the
	// field.
	Enabled *bool `json:"enabled,omitempty"`
}

// uriSpec is Curator's template for building the URL of an instance.
type uriSpec struct {
	Parts []uriPart `json:"parts"`
}

type uriPart struct {
	Value    string `json:"value"`
	Variable bool   `json:"variable"`
}

// springURI is the default of Spring Cloud ZooKeeper: {scheme}://{address}:{port}.
var springURI = uriSpec{Parts: []uriPart{{"scheme", true}, {"://", false}, {"address", true},
	{":", false}, {"port", true}}}

// sslPort is the key in Instance.Ports for Curator's sslPort field.
const sslPort = "ssl"

// springPayload is the Curator payload that Spring Cloud ZooKeeper uses.
type springPayload struct {
	Class    string            `json:"@class"`
	ID       string            `json:"id"`
	Name     string            `json:"name"`
	Metadata map[string]string `json:"metadata"`
}

const (
	springClass = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
	// metaStatus is the Spring metadata key for an instance's state. Spring clients use only
	// instances whose status is UP.
	metaStatus = "instance_status"
	springUp   = "UP"
)

var springStates = map[string]State{
	"": Passing, springUp: Passing, "STARTING": Starting, "OUT_OF_SERVICE": Draining,
	"DOWN": Critical, "UNKNOWN": Warning,
}

func springStatus(s State) string {
	switch s {
	case Passing, Warning:
		return springUp
	case Starting:
		return "STARTING"
	case Draining:
		return "OUT_OF_SERVICE"
	}
	return "DOWN"
}

// curatorInstance serializes the fields in the same order as Curator.
type curatorInstance struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	curator
}

func curatorOf(i *Instance, host string, port int, service string, born time.Time) any {
	c := &curatorInstance{Name: service, ID: i.ID,
		Address: host, Port: &port, RegisteredAt: born.UnixMilli(), ServiceType: "DYNAMIC",
		Payload: json.RawMessage("null")}
	if ssl, ok := i.Ports[sslPort]; ok {
		c.SSLPort = &ssl
	}
	var payload any
	if i.Form == FormSpring {
		meta := make(map[string]string, len(i.Meta)+1)
		maps.Copy(meta, i.Meta)
		meta[metaStatus] = springStatus(i.State)
		payload = &springPayload{springClass, i.ID, service, meta}
		c.URISpec = &springURI
	} else if len(i.Meta) > 0 {
		payload = i.Meta
	}
	if payload != nil {
		c.Payload, _ = json.Marshal(payload) // string values always marshal
	}
	if i.Form == FormCurator && !i.State.TakesCalls() {
		c.Enabled = new(bool)
	}
	return c
}

// applyTo copies the fields of a Curator registration to i.
func (c *curator) applyTo(i *Instance) {
	if !i.setEndpoint(c.Address, *cmp.Or(c.Port, c.SSLPort)) {
		return
	}
	i.Form = FormCurator
	if c.SSLPort != nil && validPort(*c.SSLPort) {
		i.setPort(sslPort, *c.SSLPort)
	}
	if c.RegisteredAt > 0 {
		i.Since = sanitizeTime(time.UnixMilli(c.RegisteredAt))
	}

	var payload map[string]any
	decoder := json.NewDecoder(bytes.NewReader(c.Payload))
	decoder.UseNumber() // a float64 cannot hold every Java long
	if decoder.Decode(&payload) == nil {
		if payload["@class"] == springClass {
			i.Form = FormSpring
			payload, _ = payload["metadata"].(map[string]any)
		}
		for name, value := range payload {
			switch v := value.(type) {
			case string:
				if name != "@class" {
					i.setMeta(name, v)
				}
			case json.Number:
				if _, err := v.Int64(); err == nil {
					i.setMeta(name, v.String())
				} else if f, err := v.Float64(); err == nil {
					i.setMeta(name, strconv.FormatFloat(f, 'f', -1, 64))
				}
			case bool:
				i.setMeta(name, strconv.FormatBool(v))
			}
		}
	}

	// Spring's status is in the payload. Curator's own flag comes last, because it overrides that.
	if i.Form == FormSpring {
		state, known := springStates[i.Meta[metaStatus]]
		if !known {
			state = Draining // Spring clients also avoid an unknown status
		}
		i.State = state
	}
	if c.Enabled != nil && !*c.Enabled {
		i.State = Draining
	}
	i.loadMetaFields()
}
