package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

// Consul runs Consul servers, which use only loopback and do not check for updates. They have the
// Raft timing that Consul recommends for production, and accept any number of local connections.
func Consul(binary string) Kind {
	type object = map[string]any
	return Kind{
		Name: "consul",
		command: func(c *Cluster, i int, dir string) (*exec.Cmd, error) {
			var join []string
			for k := range c.members {
				if k != i {
					join = append(join, c.addr(k, portGossip))
				}
			}
			config, err := json.Marshal(object{
				"server": true, "node_name": memberName(i), "data_dir": filepath.Join(dir, "data"),
				"bootstrap_expect": len(c.members), "retry_join": join, "retry_interval": "200ms",
				"bind_addr": "127.0.0.1", "client_addr": "127.0.0.1",
				"disable_update_check": true, "log_level": "warn",
				"performance": object{"raft_multiplier": 1},
				"limits":      object{"http_max_conns_per_client": 1 << 20},
				"ports": object{
					"http": c.portOf(i, portClients), "server": c.portOf(i, portPeers),
					"serf_lan": c.portOf(i, portGossip), "serf_wan": -1, "dns": c.portOf(i, portDNS),
				},
			})
			if err != nil {
				return nil, err
			}
			file := filepath.Join(dir, "consul.json")
			return exec.Command(binary, "agent", "-config-file", file), os.WriteFile(file, config, 0o644)
		},
		state: consulState,
	}
}

// consulState requires the server's health check, without which it cannot create a session.
func consulState(ctx context.Context, c *Cluster, i int) (serves, leads bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	api := "http://" + c.addr(i, portClients) + "/v1/"
	leader, err := c.query(ctx, i, http.MethodGet, api+"status/leader", "")
	if err != nil {
		return false, false
	}
	checks, err := c.query(ctx, i, http.MethodGet, api+"health/node/"+memberName(i), "")
	return err == nil && bytes.Contains(checks, []byte(`"passing"`)),
		bytes.Contains(leader, []byte(strconv.Quote(c.addr(i, portPeers))))
}
