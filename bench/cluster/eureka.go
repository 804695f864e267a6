package cluster

import (
	"context"
	"net/http"
	"os/exec"
	"strings"
	"time"
)

// Eureka runs Spring Cloud's Eureka servers, which replicate to each other, with the main class
// Registry on classpath. settings are optional Spring properties.
func Eureka(classpath string, settings ...string) Kind {
	return Kind{
		Name: "eureka",
		command: func(c *Cluster, i int, _ string) (*exec.Cmd, error) {
			var all []string
			for k := range c.members {
				all = append(all, eurekaURL(c.addr(k, portClients)))
			}
			args := []string{"-Xmx512m", "-cp", classpath, "Registry", "--server.address=127.0.0.1",
				"--server.port=" + strings.TrimPrefix(c.addr(i, portClients), "127.0.0.1:"),
				"--eureka.client.service-url.defaultZone=" + strings.Join(all, ","),
				"--eureka.server.my-url=" + all[i],
				// Do not register the servers as instances.
				"--eureka.client.register-with-eureka=false", "--eureka.client.fetch-registry=false"}
			return exec.Command("java", append(args, settings...)...), nil
		},
		state: func(ctx context.Context, c *Cluster, i int) (serves, leads bool) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			url := "http://" + c.addr(i, portClients) + "/actuator/health"
			q, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			if err != nil {
				return false, false
			}
			r, err := http.DefaultClient.Do(q)
			if err != nil {
				return false, false
			}
			r.Body.Close()
			return r.StatusCode == http.StatusOK, i == 0 // Eureka has no leader, but Wait requires one
		},
	}
}

func eurekaURL(addr string) string { return "http://" + addr + "/eureka/" }
