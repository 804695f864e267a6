//go:build foreign

package ops

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// startAPIServer starts etcd and kube-apiserver on loopback, and configures kubectl and helm.
const startAPIServer = `
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
echo admin,admin,1,system:masters > tokens
systemd-run /mnt/tools/conda/bin/etcd --data-dir /var/lib/etcd --logger zap --log-level error
systemd-run --property Restart=on-failure --property StandardError=null \
  /mnt/tools/conda/bin/kube-apiserver --etcd-servers http://127.0.0.1:2379 \
  --bind-address 127.0.0.1 --advertise-address 10.1.0.254 --cert-dir /root/apiserver \
  --token-auth-file /root/tokens --authorization-mode AlwaysAllow \
  --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer https://localhost \
  --service-account-key-file /root/accounts.key --service-account-signing-key-file /root/accounts.key
kubectl config set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify
kubectl config set-credentials admin --token admin
kubectl config set-context test --cluster test --user admin
kubectl config use-context test
cp dist/strata_linux_*/strata /usr/bin/
`

// kubernetes is a real API server without controllers or kubelets. The test runs the stored pod
// templates with podman.
type kubernetes struct {
	*machine
}

// podAddresses assigns an address to each pod that the tests run.
var podAddresses = map[string]string{
	"strata-0": "10.1.0.1", "strata-1": "10.1.0.2", "strata-2": "10.1.0.3",
	"agent": "10.1.0.4", "backup": "10.1.0.5",
}

func bootKubernetes(t *testing.T) kubernetes {
	t.Helper()
	k := kubernetes{bootWithImage(t, "kubernetes")}
	k.run(startAPIServer)
	k.await("kubectl get --raw /readyz", "ok")
	k.await("kubectl label --overwrite namespace default pod-security.kubernetes.io/warn=restricted", "")
	return k
}

// apply runs commands that change objects, and fails if the API server returns a warning, such as
// one about an unknown field or the Pod Security Standard.
func (k kubernetes) apply(script string) {
	k.t.Helper()
	if out := k.run(script); strings.Contains(strings.ToLower(out), "warning") {
		k.t.Fatalf("%s: %s", script, out)
	}
}

// podmanExec converts the "kubectl exec" commands of a script to "podman exec".
func podmanExec(script string) string {
	return strings.NewReplacer("kubectl exec", "podman exec", " -- ", " ").Replace(script)
}

// get decodes the field of an object that path selects.
func (k kubernetes) get(object, path string, into any) {
	k.t.Helper()
	check(k.t, json.Unmarshal([]byte(k.run("kubectl get "+object+" -o jsonpath={"+path+"}")), into))
}

// defineResource registers an operator's resource type, without its schema.
func (k kubernetes) defineResource(kind, group string) {
	k.t.Helper()
	plural := strings.ToLower(kind) + "s"
	k.write("/root/crd.yaml", fmt.Appendf(nil, `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[2]s.%[3]s}
spec:
  group: %[3]s
  scope: Namespaced
  names: {kind: %[1]s, plural: %[2]s}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`, kind, plural, group))
	k.run("kubectl apply -f crd.yaml")
	k.await("kubectl get "+plural+"."+group, "")
}

type podSpec struct {
	SecurityContext struct{ RunAsUser, FSGroup int }
	Containers      []struct {
		Image string
		Args  []string
		Env   []struct {
			Name, Value string
			ValueFrom   struct{ FieldRef struct{ FieldPath string } }
		}
		VolumeMounts   []struct{ Name, MountPath string }
		ReadinessProbe struct{ HTTPGet struct{ Path string } }
	}
	Volumes []struct {
		Name              string
		Secret, ConfigMap *volumeSource
		Projected         struct {
			DefaultMode int
			Sources     []struct{ Secret volumeSource }
		}
	}
}

type volumeSource struct {
	Name, SecretName string
	DefaultMode      int
	Items            []struct{ Key, Path string }
}

func (k kubernetes) podSpec(workload string) (spec podSpec) {
	k.t.Helper()
	path := ".spec.template.spec"
	if strings.HasPrefix(workload, "cronjob/") {
		path = ".spec.jobTemplate" + path
	}
	k.get(workload, path, &spec)
	return spec
}

// syncVolumes creates a pod's volumes, and writes the current Secrets and ConfigMaps to them.
func (k kubernetes) syncVolumes(pod string, spec podSpec) {
	k.t.Helper()
	root, group := "/volumes/"+pod+"/", spec.SecurityContext.FSGroup
	for _, mount := range spec.Containers[0].VolumeMounts {
		k.run(fmt.Sprintf("install -d -m 2775 -g %d %s", group, root+mount.Name))
	}
	install := func(dir string, mode int, name string, content []byte) {
		k.write("/root/file", content)
		k.run(fmt.Sprintf("install -m %o -g %d file %s/.new; mv %[3]s/.new %[3]s/%s",
			mode, group, root+dir, name))
	}
	installSecret := func(dir string, mode int, source volumeSource) {
		var data map[string][]byte
		k.get("secret/"+cmp.Or(source.SecretName, source.Name), ".data", &data)
		for _, item := range source.Items {
			install(dir, mode, item.Path, data[item.Key])
		}
		if source.Items == nil {
			for name, content := range data {
				install(dir, mode, name, content)
			}
		}
	}
	for _, v := range spec.Volumes {
		for _, source := range v.Projected.Sources {
			installSecret(v.Name, v.Projected.DefaultMode, source.Secret)
		}
		if v.Secret != nil {
			installSecret(v.Name, v.Secret.DefaultMode, *v.Secret)
		}
		if v.ConfigMap != nil {
			var data map[string]string
			k.get("configmap/"+v.ConfigMap.Name, ".data", &data)
			for name, content := range data {
				install(v.Name, v.ConfigMap.DefaultMode, name, []byte(content))
			}
		}
	}
}

// podCommand prepares a pod, and returns the arguments of "podman run" for its container.
func (k kubernetes) podCommand(pod string, spec podSpec) string {
	k.t.Helper()
	k.syncVolumes(pod, spec)
	container, addr := spec.Containers[0], podAddresses[pod]
	flags := []string{"--name=" + pod, "--cap-drop=ALL", k.connect(pod, addr),
		fmt.Sprintf("--user=%d", spec.SecurityContext.RunAsUser),
		fmt.Sprintf("--group-add=%d", spec.SecurityContext.FSGroup),
		"--add-host=strata-admin:" + podAddresses["strata-0"],
		"--add-host=strata-members:" + podAddresses["strata-0"]}
	flags = append(flags, readOnlyRoot...)
	for name, addr := range podAddresses {
		flags = append(flags, "--add-host="+name+".strata-members:"+addr)
	}
	for _, mount := range container.VolumeMounts {
		flags = append(flags, "--volume=/volumes/"+pod+"/"+mount.Name+":"+mount.MountPath)
	}
	fields := map[string]string{"metadata.name": pod, "status.podIP": addr}
	var variables []string
	expand := func(s string) string { return strings.NewReplacer(variables...).Replace(s) }
	for _, e := range container.Env {
		value := cmp.Or(fields[e.ValueFrom.FieldRef.FieldPath], expand(e.Value))
		variables = append(variables, "$("+e.Name+")", value)
		flags = append(flags, "--env="+e.Name+"="+value)
	}
	return quote(flags...) + quote(container.Image) + expand(quote(container.Args...))
}

// startPods starts pods of a workload, and waits until their readiness probes succeed.
func (k kubernetes) startPods(workload string, pods ...string) {
	k.t.Helper()
	spec := k.podSpec(workload)
	for _, pod := range pods {
		k.run("podman run --detach --replace" + k.podCommand(pod, spec))
	}
	for _, pod := range pods {
		k.await(httpStatus(podAddresses[pod]+":8080"+spec.Containers[0].ReadinessProbe.HTTPGet.Path),
			"200")
	}
}

// runBackupJob runs the pod of the CronJob until it succeeds.
func (k kubernetes) runBackupJob() {
	k.t.Helper()
	k.await("podman run --rm"+k.podCommand("backup", k.podSpec("cronjob/strata-backup")),
		"backup: /backups/strata-")
}

// expectFailedBackupIsRetried runs the CronJob's pod while no member is running, and checks that
// its exit code does not fail the Job.
func (k kubernetes) expectFailedBackupIsRetried() {
	k.t.Helper()
	k.expect("podman run --rm"+k.podCommand("backup", k.podSpec("cronjob/strata-backup"))+
		` || echo "exit code $?"`, "exit code 75")
	const codes = "{.spec.jobTemplate.spec.podFailurePolicy.rules[*].onExitCodes}"
	k.expect("kubectl get cronjob/strata-backup -o 'jsonpath="+codes+"'", `"operator":"In","values":[1]`)
}
