//go:build foreign

package ops

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

const chart = " packaging/helm/strata "

func TestKubernetesManifestsMatchHelmChart(t *testing.T) {
	t.Parallel()
	m := boot(t, "helm")
	m.run("helm lint --strict" + chart + "; mkdir generated; packaging/helm/generate generated")
	if _, err := m.try("diff -r generated packaging/kubernetes"); err != nil {
		t.Errorf("the manifests are stale: run packaging/helm/generate: %v", err)
	}
}

func TestReleasedChartHasVersionAndImageOfRelease(t *testing.T) {
	t.Parallel()
	m := boot(t, "archive")
	version := strings.TrimPrefix(strings.Fields(m.run("dist/strata_linux_*/strata version"))[1], "v")
	archive := "strata-" + version + ".tgz"
	m.run("helm lint --strict dist/" + archive)
	m.expect("helm show chart dist/"+archive, "\nversion: "+version)
	m.expect("helm template dist/"+archive, "image: strata:"+strings.TrimSuffix(version, "+dirty"))
	m.expect("cd dist; sha256sum --check sha256sums", archive+": OK")
}

func TestChartValidatesValues(t *testing.T) {
	t.Parallel()
	m := boot(t, "values")
	const template = "helm template" + chart
	for flags, want := range map[string]string{
		"--set backup.keep=0":                           "keep",
		"--set bakup.enabled=true":                      "bakup",
		"--set backup.enable=true":                      "'enable'",
		"--set tls.certManager.issuerRef.nme=ca":        "nme",
		"--set members.resources.limit.cpu=1":           "'limit'",
		"--set networkPolicy.clients[0].podSelectr.a=b": "podSelectr",
		"--set-string networkPolicy.enabled=false":      "want null or boolean",
		"--is-upgrade":                                  "networkPolicy.enabled=false",
		"--set image.tag=20261226":                      "want string",
		"--set-json image.tag=1.10":                     "want string",
		"--set image.tag=null":                          "tag",
	} {
		m.expectFailure(template+flags, want)
	}
	for flags, want := range map[string]string{
		"--show-only templates/networkpolicy.yaml":                   "kind: NetworkPolicy",
		"--is-upgrade --set networkPolicy.enabled=true":              "kind: NetworkPolicy",
		"--is-upgrade --set networkPolicy.enabled=false":             "kind: StatefulSet",
		"--set backup.enabled=true":                                  "action: FailJob",
		"--set-string image.tag=1.10":                                "image: strata:1.10",
		"--set-string tls.memberSecret=123":                          `secretName: "123"`,
		`--set 'members.podAnnotations.prometheus\.io/scrape=false'`: `prometheus.io/scrape: "false"`,
		`--set 'agents.podAnnotations.prometheus\.io/port='`:         `prometheus.io/port: ""`,
	} {
		m.expect(template+flags, want)
	}
}

// testManifests upgrades an installation of the previous release, whose Secrets stay as they are.
func testManifests(t *testing.T, g *guide.Page) {
	k := bootKubernetes(t)
	k.run(previousDist + "strata_linux_*/strata ca --member strata=strata --agent node")
	k.apply(g.Block(t, "secret generic strata-agent"))
	k.apply("kubectl apply -f " + previousDist + "kubernetes")
	const objects = "kubectl get service,pdb,statefulset,daemonset,networkpolicy -o custom-columns=:.metadata.uid,:.metadata.labels,:.spec.selector"
	before := k.run(objects)
	members := []string{"strata-0", "strata-1", "strata-2"}
	k.startPods("statefulset/strata", members...)
	k.await("podman exec strata-0 strata set /kept yes", "")

	k.apply(g.Block(t, "kubectl apply -f packaging/kubernetes"))
	if after := k.run(objects); after != before {
		t.Errorf("objects after the upgrade:\n%s\nwant:\n%s", after, before)
	}
	for _, pod := range members {
		k.startPods("statefulset/strata", pod)
	}
	k.startPods("daemonset/strata-agent", "agent")
	k.await("podman exec agent strata get /kept", "yes")
	k.await(podmanExec(g.Block(t, "-- strata status")), "")
	k.expect(httpStatus(podAddresses["agent"]+":8080/v1/services"), "403")
	k.expectLoopbackNeedsCredential("strata-0", "agent")

	// The chart takes over the same objects only if it keeps their settings.
	k.run(`kubectl scale statefulset/strata --replicas=5
		sed s/open-discovery=none/open-discovery=read/ packaging/kubernetes/agents.yaml | kubectl apply -f -`)
	const takeOver = "helm install strata" + chart + "--take-ownership --server-side=false "
	k.expectFailure(takeOver, "5 replicas (members.replicas)")
	k.expectFailure(takeOver, "--admin-open-discovery=read (agents.openDiscovery)")
	k.expectFailure(takeOver+"--set members.replicas=5,agents.openDiscovery=read", "has no network policy")
	k.write("/root/values.yaml", []byte(g.Block(t, "openDiscovery: read")))
	// The annotation that records members.replicas is the only expected difference.
	k.run("kubectl annotate --overwrite statefulset/strata strata-replicas=5")
	k.run(g.Block(t, "kubectl diff")) // fails if there is a difference
	k.expectFailure(takeOver+"-f values.yaml --set image.tag=other", "the image strata:latest")
	k.apply(g.Block(t, "--take-ownership"))
	k.expect("kubectl get statefulset/strata -o jsonpath={.spec.replicas}", "5")

	// An upgrade that forgets the choice does not add the policy.
	k.expectFailure("helm upgrade strata"+chart+"--reset-values", "has no network policy")

	// It backs up with the existing member certificate.
	k.expect("kubectl get pdb strata-members -o jsonpath={.spec.maxUnavailable}", "1")
	k.run("strata ca --agent backup")
	k.apply(g.Block(t, "backup.enabled=true"))
	k.startPods("statefulset/strata", "strata-0")
	k.runBackupJob()
}

// expectLoopbackNeedsCredential sends requests as a sidecar of each pod would.
func (k kubernetes) expectLoopbackNeedsCredential(pods ...string) {
	k.t.Helper()
	for _, pod := range pods {
		for path, want := range map[string]string{
			"/v1/status": "401", "/v1/backup": "401", "/metrics": "200", "/healthz": "200",
		} {
			k.expect("nsenter --net=/run/netns/"+pod+" "+httpStatus("127.0.0.1:8080"+path), want)
		}
	}
}

func testChart(t *testing.T, g *guide.Page) {
	k := bootKubernetes(t)
	k.defineResource("PodMonitor", "monitoring.coreos.com")
	k.run(g.Block(t, "--agent node"))
	k.apply(g.Block(t, "secret generic strata-agent"))
	k.apply(g.Block(t, "image.repository=strata"))
	k.apply("helm upgrade strata" + chart + "--reset-values")
	k.run("kubectl get networkpolicy/strata-member networkpolicy/strata-agent")
	k.write("/root/clients.yaml", []byte(g.Block(t, "metadata.name: shop")))
	for _, key := range []string{"backup.enabled=true", "-f clients.yaml", "podMonitor.enabled"} {
		k.apply(g.Block(t, key))
	}
	k.expect("kubectl get networkpolicy/strata-agent -o jsonpath={.spec.ingress}", `"shop"`)
	k.expectFailedBackupIsRetried()
	k.startPods("statefulset/strata", "strata-0", "strata-1", "strata-2")
	k.startPods("daemonset/strata-agent", "agent")
	k.await(podmanExec(g.Block(t, "-- strata status")), "")
	k.expectLoopbackNeedsCredential("strata-0", "agent")
	k.expect(httpStatus(podAddresses["agent"]+":8080/v1/services"), "403")

	k.await(podmanExec(g.Block(t, "acl set -r")), "")
	k.await("podman exec agent strata get /config/limits", "100")
	k.expectFailure("podman exec agent strata set /config/limits 0", "permission")
	k.run("podman exec agent strata set /locks/a b")

	k.apply(g.Block(t, "kubectl create job"))
	k.runBackupJob()
	k.run("curl -sf " + podAddresses["strata-0"] +
		":8080/metrics | grep '^strata_last_backup_timestamp_seconds [1-9]'")
	k.run("kubectl create serviceaccount default") // a controller would do this
	k.write("/root/reader.yaml", []byte(g.Block(t, "kind: Pod")))
	k.apply(g.Block(t, "kubectl apply -f reader.yaml"))
	k.run("podman exec strata-0 strata set /config/limits 0; cp /volumes/backup/backups/* monday.strata")
	k.run(podmanExec(g.Block(t, "strata restore")))
	k.await("podman exec agent strata get /config/limits", "100")

	// A member loads its renewed certificate without a restart.
	served := "openssl s_client -connect " + podAddresses["strata-0"] +
		":8080 < /dev/null 2> /dev/null | openssl x509"
	k.run(served + " > previous.pem")
	k.apply(g.Block(t, "strata ca --renew"))
	k.syncVolumes("strata-0", k.podSpec("statefulset/strata"))
	k.await(served+" | cmp - strata-ca/strata/cert.pem", "")
	k.expectFailure("cmp previous.pem strata-ca/strata/cert.pem", "differ")
	k.runBackupJob()

	k.expectBackupWithoutData("strata-2", "/volumes/strata-2/data")

	// A second release has its own objects and selectors. Without peers, its policies admit no
	// client, and uninstalling it keeps its backups.
	k.apply("helm install other" + chart + "--set backup.enabled=true --set-json networkPolicy.clients=[] --set-json networkPolicy.monitoring=[] --set podSecurityContext.runAsUser=null,podSecurityContext.fsGroup=null --set members.adminUsersSecret=users,members.nodeSelector.disk=ssd,image.tag=v1")
	k.expect("kubectl get statefulset/other-strata -o jsonpath={.spec.selector}", `"other-strata"`)
	k.run(`test -z "$(kubectl get networkpolicy/other-strata-agent -o jsonpath={.spec.ingress})"`)
	k.run("helm uninstall other; kubectl get pvc/other-strata-backups")
}

// testCertManager runs a single member with Secrets in cert-manager's format. openssl issues the
// certificates that the chart requests.
func testCertManager(t *testing.T, g *guide.Page) {
	k := bootKubernetes(t)
	k.defineResource("Certificate", "cert-manager.io")
	k.defineResource("Issuer", "cert-manager.io")
	k.write("/root/issuer.yaml", []byte(g.Block(t, "selfSigned")))
	k.apply(g.Block(t, "tls.certManager.enabled"))
	k.run("kubectl delete -f issuer.yaml") // openssl stands in for the CA
	k.apply("helm upgrade strata" + chart + "--reuse-values --set members.replicas=1")
	k.apply("helm upgrade strata" + chart + "--reuse-values --set " +
		"backup.enabled=true --set members.superUsers={x509:CN=node}")

	const request = "openssl req -config /dev/null -x509 -noenc -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 365"
	k.run(request + " -subj /CN=ca -addext basicConstraints=CA:true -keyout ca.key -out ca.crt")
	var certificates []struct {
		Spec struct {
			SecretName, CommonName string
			DNSNames, Usages       []string
		}
	}
	k.get("certificates", ".items", &certificates)
	for _, c := range certificates {
		usages := strings.NewReplacer("digital signature,", "", " auth", "Auth").
			Replace(strings.Join(c.Spec.Usages, ","))
		extensions := "-addext extendedKeyUsage=" + usages
		if len(c.Spec.DNSNames) > 0 {
			extensions += " -addext subjectAltName=DNS:" + strings.Join(c.Spec.DNSNames, ",DNS:")
		}
		k.run(fmt.Sprintf(`%s -CA ca.crt -CAkey ca.key -subj /CN=%s %s -keyout tls.key -out tls.crt
			kubectl create secret generic %s --type kubernetes.io/tls --from-file={tls.crt,tls.key,ca.crt}`,
			request, c.Spec.CommonName, extensions, c.Spec.SecretName))
	}
	k.startPods("statefulset/strata", "strata-0")
	k.startPods("daemonset/strata-agent", "agent")
	k.await("podman exec strata-0 strata acl set / auth::cdrwa", "")
	k.await("podman exec agent strata set /by-super-user yes", "")
	k.runBackupJob()

	// The single member grows into a cluster.
	k.apply(g.Block(t, "members.replicas=3"))
	k.startPods("statefulset/strata", "strata-1", "strata-2")
	k.await("podman exec strata-2 strata get /by-super-user", "yes")
}
