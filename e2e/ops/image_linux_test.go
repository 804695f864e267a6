//go:build foreign

package ops

import (
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// buildah replaces "docker build".
const buildah = "buildah bud --quiet --isolation chroot --format docker --build-arg TARGETARCH=" +
	runtime.GOARCH

// bootWithImage starts a machine that has the image "strata", and a bridge for its containers.
func bootWithImage(t *testing.T, name string) *machine {
	t.Helper()
	m := boot(t, name)
	m.run(buildah + " -f packaging/Containerfile -t strata dist/")
	m.run("ip link add name containers address 02:00:00:00:00:01 up type bridge")
	m.run("ip addr add 10.1.0.254/24 dev containers")
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := m.try(`for c in $(podman ps -a --format '{{.Names}}'); do
				echo "== $c"; podman logs --tail 20 $c; done`)
			t.Log(logs)
		}
	})
	return m
}

// connect creates a network namespace with the address addr, and returns the podman flag for it.
func (m *machine) connect(name, addr string) string {
	m.t.Helper()
	m.run(fmt.Sprintf(`[ ! -e /run/netns/%[1]s ] || exit 0
		ip netns add %[1]s
		ip link add name %[1]s up master containers type veth peer name eth0 netns %[1]s
		ip -n %[1]s addr add %[2]s/24 dev eth0
		ip -n %[1]s link set eth0 up
		ip -n %[1]s link set lo up`, name, addr))
	return "--network=ns:/run/netns/" + name
}

// readOnlyRoot makes a container's root read-only as Docker and Kubernetes do. By default, podman
// would add a writable /tmp.
var readOnlyRoot = []string{"--read-only", "--read-only-tmpfs=false"}

// expectBackupWithoutData deletes the files in the volume of a running member, and checks that a
// command in its container can still take a backup.
func (m *machine) expectBackupWithoutData(container, volume string) {
	m.t.Helper()
	m.run("find " + volume + " -mindepth 1 -delete")
	m.run("podman exec " + container + " strata backup --stale - > rescued.strata")
	m.run("dist/strata_linux_*/strata backup verify rescued.strata")
}

func testImage(t *testing.T, g *guide.Page) {
	m := boot(t, "host")
	_, build, _ := strings.Cut(g.Block(t, "docker build"), "docker build") // dist exists
	m.run(buildah + " " + strings.TrimSpace(build) + "/")
	// start runs the arguments of "docker run" in a container with a new host name.
	start := func(args string) {
		t.Helper()
		m.run("podman rm --force --ignore member; podman run --detach --name member " + args)
		m.await("podman healthcheck run member", "")
	}
	documented := strings.TrimPrefix(g.Block(t, "docker run -v"), "docker run ")
	const defaults = "-v strata:/data strata"

	// The second volume has its data directly in /data, as the image of release 0.2.0 stored it.
	for _, first := range []string{documented, defaults + " serve --data-dir /data"} {
		m.run("podman rm --force --ignore member; podman volume prune --force")
		start(first)
		m.await("podman exec member strata set /kept yes", "")
		for _, next := range []string{documented, defaults} {
			start(next)
			m.await("podman exec member strata get /kept", "yes")
		}
	}

	m.expect("stat -c %a $(podman image mount strata)/tmp", "1777")

	// A bind mount of the image's own /data has the mode that Docker gives a new volume. Podman
	// would change the owner of a volume.
	for _, user := range []string{"1000650000:0", "4321:4321"} {
		m.run("podman rm --force member; rm -rf data; cp -a $(podman image mount strata)/data data")
		start("--read-only --cap-drop ALL --passwd=false -v ./data:/data --user " + user +
			" strata serve --trust-loopback=false")
		m.await("podman exec member strata set /kept yes", "")
		m.run("podman exec member strata status")
		m.expect(httpStatus("127.0.0.1:8080/v1/backup"), "401")
		m.expect("stat -c '%a %u:%g' data/strata-data", "700 "+user)
	}
}

// testCompose lets Compose validate the file, and runs the services that it reports with podman.
func testCompose(t *testing.T, g *guide.Page) {
	m := bootWithImage(t, "host")
	var project struct {
		Services map[string]struct {
			Image       string
			Command     []string
			Tmpfs       []string
			Environment map[string]string
			Volumes     []struct{ Source, Target string }
		}
	}
	config := m.run("docker-compose -f packaging/compose.yaml config --format json")
	check(t, json.Unmarshal([]byte(config), &project))
	names := slices.Sorted(maps.Keys(project.Services))
	address := func(i int) string { return fmt.Sprintf("10.1.0.%d", i+1) }
	common := append([]string{"--detach", "--cap-drop=ALL"}, readOnlyRoot...)
	for i, name := range names {
		common = append(common, "--add-host="+name+":"+address(i))
	}
	for i, name := range names {
		service := project.Services[name]
		flags := append(slices.Clone(common), "--name="+name, m.connect("net-"+name, address(i)))
		for key, value := range service.Environment {
			flags = append(flags, "--env="+key+"="+value)
		}
		for _, v := range service.Volumes {
			flags = append(flags, "--volume="+v.Source+":"+v.Target)
		}
		for _, dir := range service.Tmpfs {
			flags = append(flags, "--tmpfs="+dir)
		}
		m.run("podman run" + quote(flags...) + quote(service.Image) + quote(service.Command...))
	}
	for i := range names {
		m.await(httpStatus(address(i)+":8080/readyz?for=quorum"), "200")
	}
	m.await(strings.ReplaceAll(g.Block(t, "exec two"), "docker compose", "podman"), "100")
	token := m.run(strings.ReplaceAll(g.Block(t, "strata token"), "docker compose", "podman"))
	m.expect("curl -sf -H 'Authorization: Bearer "+strings.TrimSpace(token)+"' "+address(0)+
		":8080/v1/access", "local-admin")
	m.await("curl -sf "+address(0)+":8080/metrics", "\nstrata_voters 3\n")
	m.expectBackupWithoutData("three", "$(podman volume inspect -f {{.Mountpoint}} three)")
}
