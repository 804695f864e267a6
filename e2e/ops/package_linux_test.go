//go:build foreign

package ops

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

const (
	// dpkg fails at a conffile prompt, because its standard input is empty.
	installDeb = "dpkg -i dist/*.deb"
	// The machine has no rpm database that could provide /bin/sh.
	installRPM = "rpm -U --nodeps dist/*.rpm"

	// previousDist is the directory in which .ci/packaging has built the previous release.
	previousDist = "/mnt/tools/dist-previous/"
)

func testPackagedCluster(t *testing.T, g *guide.Page) {
	machines := bootNetwork(t, "one", "two", "three", "web")
	one, web := machines[0], machines[3]
	for _, m := range machines {
		m.run(g.Block(t, "apt install ./dist"))
	}
	one.run("strata ca --member one=10.0.0.1 --member two=10.0.0.2 --member three=10.0.0.3 --agent web")
	for _, m := range machines {
		check(t, exec.Command("cp", "-a", one.path("/root/strata-ca/"+m.name), m.path("/root")).Run())
	}
	if out := one.run("systemd-analyze verify --man=no /usr/lib/systemd/system/strata*"); out != "" {
		t.Errorf("systemd-analyze verify: %s", out)
	}
	startMember := func(m *machine) {
		m.run(guide.ForHost(g.Block(t, "-m 0750 /etc/strata/one"), m.name, m.addr))
		m.run(guide.ForHost(g.Block(t, "cat >> /etc/strata/strata.yaml"), m.name, m.addr))
	}

	// Without a quorum, both units complete their startup and survive a reload.
	startMember(one)
	web.run(g.Block(t, "-m 0750 /etc/strata/web"))
	one.expect("systemctl status strata", "Not ready: waiting")
	web.expect("systemctl status strata-agent", "Not ready")
	one.run(g.Block(t, "systemctl reload"))
	web.run("systemctl reload strata-agent")
	one.expectFailure("strata get /", "member one is running (not ready: waiting")

	startMember(machines[1])
	startMember(machines[2])
	for _, m := range machines {
		unit := "strata"
		if m == web {
			unit = "strata-agent"
		}
		m.await("systemctl show -P StatusText "+unit, "Started")
		m.expect("systemctl show -p NRestarts "+unit, "=0\n")
		m.expect("systemctl show -p StartLimitIntervalUSec "+unit, "=0\n")
		m.await("strata status", "")
		m.expect(asNobody+httpStatus("127.0.0.1:8080/v1/status"), "401")
	}
	one.expectFailure("strata get /", "--members 10.0.0.1:7400 or STRATA_MEMBERS")
	one.await(g.Block(t, "export STRATA_MEMBERS"), "100")

	// Another host can scrape, but not administer, every process.
	scrapeConfig := g.Block(t, "static_configs")
	one.write("/root/prometheus.yaml", []byte(scrapeConfig))
	one.run("promtool check config prometheus.yaml")
	targets := regexp.MustCompile(`[\d.]+:8080`).FindAllString(scrapeConfig, -1)
	if len(targets) != len(machines) {
		t.Fatalf("targets %v do not cover the members and the agent", targets)
	}
	for i, target := range targets {
		other := machines[(i+1)%len(machines)]
		other.run("curl -sf " + target + "/metrics | promtool check metrics")
		other.expect(httpStatus(target+"/v1/status"), "403")
		other.expect(httpStatus(target+"/v1/debug"), "403")
	}

	one.run("systemctl kill --signal KILL strata")
	one.await("systemctl show -P NRestarts strata", "1")
	one.await("strata status", "")
	one.expect("systemctl stop strata; systemctl show -P Result strata", "success")
}

func testBackupTimer(t *testing.T, g *guide.Page) {
	m := boot(t, "one")
	m.run(installDeb + "; systemctl start strata")
	m.await("strata set /kept yes", "")
	m.expectFailure(asNobody+"strata backup -", "token")

	m.run(g.Block(t, "strata-backup.timer"))
	m.expect("systemctl list-timers", "strata-backup.service")
	m.run("curl -sf 127.0.0.1:8080/metrics | grep '^strata_last_backup_timestamp_seconds [1-9]'")
	m.expectFailure(asNobody+"ls /var/lib/strata-backup", "Permission denied")

	// Let the timer fire every second, until retention has deleted the first backup.
	m.run(g.Block(t, "BACKUP_KEEP"))
	m.write("/etc/systemd/system/strata-backup.timer.d/often.conf",
		[]byte("[Timer]\nOnCalendar=*:*:*\nRandomizedDelaySec=0\nAccuracySec=1ms\n"))
	m.write("/etc/systemd/system/strata-backup.service.d/short.conf",
		[]byte("[Unit]\nStartLimitIntervalSec=0\n[Service]\nEnvironment=BACKUP_KEEP=2\n"))
	m.run("systemctl daemon-reload; systemctl start strata-backup; ls /srv/backups/*.strata > first")
	m.run("systemctl restart strata-backup.timer")
	m.await("test ! -e $(head -1 first)", "")
	m.run("systemctl stop strata-backup.timer; systemctl start strata-backup")
	m.run("test $(ls /srv/backups | wc -l) = 2")

	m.run("strata rm /kept; strata restore --yes $(ls /srv/backups/* | tail -1)")
	m.expect("strata get /kept", "yes")

	m.run("systemctl start strata-backup.timer; dpkg --purge strata")
	m.expectFailure("systemctl is-active strata strata-backup.timer", "inactive")
	m.run("test ! -e /etc/strata/strata.yaml; ls /var/lib/strata/strata.json /var/lib/strata-backup/*")
}

// nginxConfig takes the text that nginx serves. It uses the default log, PID file and temporary
// directories and a privileged port, all of which "nginx -t" opens.
const nginxConfig = `user nobody nogroup; pid /run/nginx.pid; events {}
http {
  limit_conn_zone $binary_remote_addr zone=addr:1m;
  include upstreams.conf;
  server { listen 127.0.0.1:80; return 200 %s; }
}`

func TestSyncUnitChecksAndReloadsNginx(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/file-sync.md")
	check(t, err)
	block := func(language string) []byte {
		_, text, _ := strings.Cut(string(page), "```"+language+"\n")
		text, _, _ = strings.Cut(text, "```")
		return []byte(strings.ReplaceAll(text, "10.0.0.1", "127.0.0.1"))
	}
	m := boot(t, "one")
	setConfig := func(text string) { m.run("strata set /config/nginx " + quote(fmt.Sprintf(nginxConfig, text))) }
	m.run(installDeb + "; systemctl start strata; mkdir -p /etc/nginx /var/{log,lib}/nginx")
	m.await("strata set /config/limits 'connections: 10'", "")
	m.run(`strata set /services/api/1 '{"addr": "127.0.0.1:9090"}'`)
	setConfig("first")
	m.write("/etc/strata/sync-nginx.env", block("ini"))
	m.write("/etc/strata/upstreams.tmpl", block("gotemplate"))

	m.run("systemctl enable --now strata-sync@nginx")
	m.await("ls /etc/nginx/nginx.conf /etc/nginx/upstreams.conf", "")
	m.run("systemd-run --unit web nginx -g 'daemon off;'")
	m.await("curl -sf 127.0.0.1", "first")
	setConfig("second")
	m.await("curl -sf 127.0.0.1", "second")
	setConfig("too many arguments")
	m.await("journalctl --unit strata-sync@nginx", "check failed")
	m.expect("cat /etc/nginx/nginx.conf", "second")

	m.run("systemctl show -P MainPID strata-sync@nginx > before; " + installDeb)
	m.run("test $(systemctl show -P MainPID strata-sync@nginx) != $(cat before)")
	m.run("dpkg --purge strata; test ! -L /etc/systemd/system/multi-user.target.wants/strata-sync@nginx.service")
	m.expectFailure("systemctl is-active strata-sync@nginx", "inactive")
}

// The unit's /tmp is private, so commands need the copy of the local token in its runtime directory.
func TestUnitServesBackupAfterItsDataIsDeleted(t *testing.T) {
	t.Parallel()
	m := boot(t, "one")
	m.run(installDeb + "; systemctl start strata")
	m.await("strata set /kept yes", "")

	m.run("rm -r /var/lib/strata; strata backup --stale rescued.strata")
	m.expectFailure(asNobody+"strata backup --stale -", "token")

	m.run("systemctl restart strata")
	m.await("strata restore --yes rescued.strata", "")
	m.expect("strata get /kept", "yes")
}

// An upgrade from the previous release keeps the data, and both an edited and an unedited
// configuration file. So does the way back.
func TestPackageUpgradeKeepsConfigurationFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ format, install, installPrevious string }{
		{"deb", installDeb, "dpkg -i " + previousDist + "*.deb"},
		{"rpm", installRPM, "rpm -U --nodeps --oldpackage " + previousDist + "*.rpm"},
	} {
		t.Run(c.format, func(t *testing.T) {
			t.Parallel()
			m := boot(t, "one")
			m.run(c.installPrevious)
			m.run("echo 'log-format: json' >> /etc/strata/strata.yaml; cp -a /etc/strata before")
			m.run("systemctl enable --now strata")
			m.await("strata set /kept yes", "")

			for _, step := range []struct{ install, dist string }{
				{c.install, "dist/"}, {c.installPrevious, previousDist}, {c.install, "dist/"},
			} {
				m.run(step.install)
				m.run("diff -r before /etc/strata; systemctl is-enabled strata")
				m.run("cmp /proc/$(systemctl show -P MainPID strata)/exe " + step.dist +
					"strata_linux_*/strata")
				m.await("strata get /kept", "yes")
				m.expectFailure(asNobody+"strata backup /tmp/backup", "token")
			}
			m.expect("systemctl start strata-backup; ls /var/lib/strata-backup", ".strata")

			if c.format == "deb" {
				m.run(installDeb + "; dpkg --remove strata; " + installDeb)
				m.run("diff -r before /etc/strata")
			} else {
				m.run("rpm -e strata; cmp before/strata.yaml /etc/strata/strata.yaml.rpmsave")
				m.run(installRPM + "; cmp packaging/etc/strata.yaml /etc/strata/strata.yaml")
			}
		})
	}
}

// TestMemberAddressOnDebianHost checks that serve warns if its host name resolves to 127.0.1.1, and
// that --advertise publishes a routable address instead.
func TestMemberAddressOnDebianHost(t *testing.T) {
	t.Parallel()
	m := bootNetwork(t, "one")[0]
	m.run(installDeb + "; echo 127.0.1.1 one >> /etc/hosts; ip addr add 10.0.0.2/24 dev eth0")
	const (
		serve   = "strata serve --insecure-members"
		byName  = serve + " --bind one:7400 --join one:7400,10.0.0.2:7400"
		warning = "one:7400 resolves to the loopback address 127.0.1.1"
	)
	m.expect(byName+" --check", warning)
	m.run("systemd-run --unit by-name " + byName + " --data-dir /a")
	m.await("journalctl --unit by-name", warning)

	m.run("systemctl stop by-name")
	m.run("systemd-run " + serve + " --bind 0.0.0.0:7400 --advertise 10.0.0.2:7400 --data-dir /b")
	m.await("strata members", "10.0.0.2:7400")
}

// TestAlertRules checks that the Prometheus alert rules are valid and pass their promtool tests.
func TestAlertRules(t *testing.T) {
	t.Parallel()
	boot(t, "prometheus").run(
		"cd packaging/monitoring; promtool check rules alerts.yaml; promtool test rules *_test.yaml")
}
