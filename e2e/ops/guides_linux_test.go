//go:build foreign

package ops

import (
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// These tests run the code blocks of the manual. A block is identified by a unique substring, and
// must either run in a scenario or be listed as skipped.

type scenarios = map[string]func(*testing.T, *guide.Page)

// TestDeploymentGuide checks that the commands in docs/deployment.md work.
func TestDeploymentGuide(t *testing.T) {
	t.Parallel()
	guide.Read(t, "../../docs/deployment.md").Check(t, scenarios{
		"cluster": testPackagedCluster, "backups": testBackupTimer,
		"image": testImage, "compose": testCompose,
	}, map[string]string{
		"/app=readonly":         "the tests of cmd/strata change routes",
		"or selected platforms": ".ci/packaging builds the release for one platform",
		"up --wait":             "requires a Docker engine; podman runs the services instead",
		".ci/packaging":         "runs these tests",
	})
}

// TestKubernetesGuide checks that the commands in docs/kubernetes.md work.
func TestKubernetesGuide(t *testing.T) {
	t.Parallel()
	guide.Read(t, "../../docs/kubernetes.md").Check(t, scenarios{
		"chart": testChart, "cert-manager": testCertManager, "manifests": testManifests,
	}, map[string]string{
		"kubectl delete pvc":    "requires a kubelet",
		"port-forward":          "e2e/kubechart.py signs in",
		"image.tag=VERSION":     "e2e/kubechart.py updates the chart",
		"ls /backups":           "requires a kubelet",
		"kubernetes_sd_configs": "Debian's Prometheus lacks Kubernetes discovery",
	})
}
