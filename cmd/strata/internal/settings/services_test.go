package settings

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

// readServices returns the entries of a file that has only the key services, and their printed form.
func readServices(file string) (Services, string, error) {
	s, flags := new(Common), pflag.NewFlagSet("", pflag.ContinueOnError)
	s.registerReloadable(flags)
	err := s.ReadYAML("file", []byte(file), flags)
	return s.Services, s.formatFlag(flags.Lookup("services"), ""), err
}

func TestServicesHaveDefaultsOfRegisterCommand(t *testing.T) {
	all, _, err := readServices(`services:
  - name: web
    address: 10.0.0.5:80
    check-http: /healthz
    meta: {team: "a=b,c", release: 1.10}
    port: {admin: 9091}
  - {name: /apps/redis, address: "10.0.0.5:6379", id: one, weight: 2}
`)
	if err != nil || len(all) != 2 {
		t.Fatalf("read %d entries, %v, want 2", len(all), err)
	}
	web, redis := all[0].Instance, all[1].Instance
	if a, b := all[0].Path(), all[1].Path(); a != "/services/web/10.0.0.5:80" || b != "/apps/redis/one" {
		t.Errorf("paths = %s and %s, want /services/web/10.0.0.5:80 and /apps/redis/one", a, b)
	}
	if c := web.Check; c.Ask == nil || c.Every != 5*time.Second || c.Timeout != c.Every || c.Failures != 1 {
		t.Errorf("check = %+v, want the defaults of the flags", c)
	}
	if want := map[string]string{"team": "a=b,c", "release": "1.10"}; !maps.Equal(web.Meta, want) {
		t.Errorf("Meta = %v, want %v", web.Meta, want)
	}
	if web.Ports["admin"] != 9091 {
		t.Errorf("Ports = %v, want admin=9091", web.Ports)
	}
	if web.Weight != 0 || redis.Weight != 2 {
		t.Errorf("weights = %v and %v, want unset and 2", web.Weight, redis.Weight)
	}
}

func TestInvalidServicesAreRefusedWithTheirLine(t *testing.T) {
	const entry = "services:\n  - name: web\n    address: a:1\n"
	for file, want := range map[string]string{
		"services: web":                                        "want a list",
		"services: {name: web}":                                "want a list",
		"services:\n  - web":                                   "line 2: want lines of KEY: VALUE",
		"services:\n  - null":                                  "line 2: the entry needs",
		"services:\n  - name: web":                             "line 2: the entry needs",
		"services:\n  - address: a:1":                          "line 2: the entry needs",
		"services:\n  - {name: .., address: a:1}":              "line 2: invalid service name",
		"services:\n  - {name: a, address: ':0'}":              "line 2: unusable address",
		entry + "    chek-tcp: true":                           `line 4: unknown key "chek-tcp"`,
		entry + "    check-tcp: 3":                             "line 4: check-tcp",
		entry + "    zone: [a]":                                "line 4: setting zone",
		entry + "    zone: {a: b}":                             "line 4: zone",
		entry + "    meta: a=b":                                "line 4: meta: want a mapping",
		entry + "    meta: {a: [b]}":                           "line 4: meta: want a mapping",
		entry + "    meta: {a: {b: c}}":                        "line 4: meta: want a mapping",
		entry + "    port: {a: b}":                             "line 4: port: want a mapping",
		entry + "    check-http:":                              "line 4: check-http has an empty value",
		entry + "    check-command: ' '":                       "line 4: check-command has an empty value",
		entry + "    check-header: []":                         "line 4: check-header has an empty value",
		entry + "    meta: {}":                                 "line 4: meta has an empty value",
		entry + "    meta: {a: ''}":                            "line 4: meta has an empty value",
		entry + "    meta: {'': a}":                            "line 4: meta has an empty value",
		entry + "    name: other":                              "line 4 is repeated",
		entry + "    meta: {a: b, a: c}":                       "line 4 is repeated",
		entry + "    id: a/b":                                  "line 2: --id",
		entry + "    id: ..":                                   "line 2: --id",
		entry + "    port: {a: 65536}":                         "line 2: --port",
		entry + "    port: {a: 0}":                             "line 2: --port",
		entry + "    weight: 1001":                             "line 2: --weight",
		entry + "    meta: {weight: heavy}":                    "line 2: --meta",
		entry + "    check-port: a\n    check-tcp: on":         "line 2: --check-port",
		entry + "    login: missing":                           "line 2: ",
		entry + "  - {name: web, id: a:1, address: b:1}":       "line 4: instance /services/web/a:1 is already listed in line 2",
		"services:" + strings.Repeat("\n  - a", maxServices+1): "want at most 1000",
	} {
		_, _, err := readServices(file)
		if err == nil || !strings.HasPrefix(err.Error(), "file") || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100q: error = %v, want the file's name and %q", file, err, want)
		}
	}
}

func TestInvalidAddressIsReportedWithoutRepetition(t *testing.T) {
	_, _, err := readServices("services:\n  - {name: web, address: a}")
	got := fmt.Sprint(err)
	if !strings.HasPrefix(got, "file: services: line 2: ") || strings.Count(got, "HOST:PORT") != 1 {
		t.Errorf("error = %v, want one line number and one HOST:PORT", err)
	}
}

func TestPrintedServicesAreReadBackUnchanged(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("web.login", []byte("web:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, value := range sampleValues {
		if strings.TrimSpace(value) == "" || checkBackslashes("windows", []string{value}) != nil {
			continue
		}
		want, printed, err := readServices(fmt.Sprintf(`services:
  - {name: web, address: "a:1", login: web.login, check-tcp: yes, port: {admin: 1}, zone: %q, meta: {%[1]q: %[1]q}}
`, value))
		if err != nil {
			t.Fatalf("value %q: %v", value, err)
		}
		got, _, err := readServices(printed)
		if err != nil || len(got) != 1 || !got[0].Equal(&want[0]) || strings.Contains(printed, "secret") {
			t.Errorf("value %q is printed as\n%s\nwhich is read as another entry, error %v", value, printed, err)
		}
	}
}

func TestOptionThatCheckIgnoresFailsOnlyItsEntry(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoShell)
	const (
		anyCheck = "check-every check-timeout check-failures check-passes check-mark "
		network  = anyCheck + "check-port "
		tls      = "check-ca check-server-name "
	)
	usedOptions := map[string]string{
		"zone: no-check":                    "",
		"check-tcp: false":                  "",
		"check-command: 'false'":            anyCheck,
		"check-tcp: true":                   network,
		"check-http: /":                     network + "check-header",
		"check-https: /":                    network + tls + "check-header",
		"check-tls: true":                   network + tls,
		"check-grpc: true":                  network + "check-service",
		"check-grpc: true, check-tls: true": network + tls + "check-service",
	}
	values := map[string]string{ // the numbers are the defaults
		"check-every": "5s", "check-timeout": "0s", "check-failures": "1", "check-passes": "1",
		"check-mark": "true", "check-port": "admin", "check-ca": "missing.pem",
		"check-server-name": "web", "check-header": "'A: b'", "check-service": "'false'",
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(InstanceFlags).Register(flags)
	kinds := strings.Fields("check-http check-https check-tcp check-tls check-grpc check-command")
	flags.VisitAll(func(f *pflag.Flag) {
		if strings.HasPrefix(f.Name, "check-") && values[f.Name] == "" && !slices.Contains(kinds, f.Name) {
			t.Errorf("the test has no value for the option %s", f.Name)
		}
	})

	for check, used := range usedOptions {
		for option, value := range values {
			keys := fmt.Sprintf("%s, %s: %s", check, option, value)
			all, _, err := readServices("services: [{name: web, address: 'a:1', port: {admin: 2}, " + keys + "}]")
			if err != nil {
				t.Errorf("%s: error = %v, want a valid file", keys, err)
				continue
			}
			fault := all[0].Fault
			if slices.Contains(strings.Fields(used), option) {
				if fault != nil {
					t.Errorf("%s: Fault = %v, want nil", keys, fault)
				}
			} else if !strings.HasPrefix(fmt.Sprint(fault), "--"+option+" has no effect") {
				t.Errorf("%s: Fault = %v, want an error about the option", keys, fault)
			}
		}
	}
}

func TestDisabledSwitchesNeedNoCheck(t *testing.T) {
	all, _, err := readServices("services: [{name: web, address: 'a:1', check-tls: false, check-mark: false}]")
	if err != nil || all[0].Fault != nil {
		t.Errorf("entries = %+v, %v, want one without a fault", all, err)
	}
}
