package discovery

import (
	"encoding/json"
	"strconv"
	"time"
)

// curator is a ServiceInstance of Curator's x-discovery, as its JsonInstanceSerializer writes it.
// Its id is read as Strata's, which means the same.
type curator struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Port    *int   `json:"port"`
	SSLPort *int   `json:"sslPort"`
	// Payload is any object. Jackson adds its class.
	Payload      json.RawMessage `json:"payload"`
	RegisteredAt int64           `json:"registrationTimeUTC"` // milliseconds
	ServiceType  string          `json:"serviceType"`
	URISpec      *uriSpec        `json:"uriSpec"`
	// Enabled is only written if it is false: readers before Curator 3 do not know it.
	Enabled *bool `json:"enabled,omitempty"`
}

// uriSpec says how callers make a URL of an instance.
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

// sslPort is the name in Ports of Curator's second port.
const sslPort = "ssl"

// springPayload is Spring Cloud's payload.
type springPayload struct {
	Class    string            `json:"@class"`
	ID       string            `json:"id"`
	Name     string            `json:"name"`
	Metadata map[string]string `json:"metadata"`
}

const (
	springClass = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
	// metaStatus is the name in Spring's metadata of the state. Its callers use no instance that is
	// not UP.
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

// curatorInstance has the fields in Curator's order.
type curatorInstance struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	curator
}

func curatorOf(i *Instance, host string, port int, service string, born time.Time) any {
	c := &curatorInstance{Name: service, ID: i.ID, curator: curator{
		Address: host, Port: &port, RegisteredAt: born.UnixMilli(), ServiceType: "DYNAMIC",
		Payload: json.RawMessage("null"),
	}}
	if ssl, ok := i.Ports[sslPort]; ok {
		c.SSLPort = &ssl
	}
	var payload any
	if i.Form == FormSpring {
		meta := make(map[string]string, len(i.Meta)+1)
		for name, value := range i.Meta {
			meta[name] = value
		}
		meta[metaStatus] = springStatus(i.State)
		payload = &springPayload{springClass, i.ID, service, meta}
		c.URISpec = &springURI
	} else if len(i.Meta) > 0 {
		payload = i.Meta
	}
	if payload != nil {
		c.Payload, _ = json.Marshal(payload) // strings alone: nothing can fail
	}
	if i.Form == FormCurator && !i.State.TakesCalls() {
		c.Enabled = new(bool)
	}
	return c
}

// tell sets what c says of i.
func (c *curator) tell(i *Instance) {
	port := c.Port
	if port == nil {
		port = c.SSLPort
	}
	if !i.setEndpoint(c.Address, *port) {
		return
	}
	i.Form = FormCurator
	if c.SSLPort != nil && validPort(*c.SSLPort) {
		i.setPort(sslPort, *c.SSLPort)
	}
	if c.RegisteredAt > 0 {
		i.Since = time.UnixMilli(c.RegisteredAt).UTC()
	}
	var payload map[string]any
	if json.Unmarshal(c.Payload, &payload) == nil {
		if payload["@class"] == springClass {
			i.Form = FormSpring
			payload, _ = payload["metadata"].(map[string]any)
		}
		for name, value := range payload {
			switch v := value.(type) {
			case string:
				if name != "@class" {
					i.note(name, v)
				}
			case float64:
				i.note(name, strconv.FormatFloat(v, 'f', -1, 64))
			case bool:
				i.note(name, strconv.FormatBool(v))
			}
		}
	}
	if i.Form == FormSpring {
		state, known := springStates[i.Meta[metaStatus]]
		if !known {
			state = Draining // as Spring's callers do
		}
		i.State = state
	}
	if c.Enabled != nil && !*c.Enabled {
		i.State = Draining
	}
	i.heed()
}
