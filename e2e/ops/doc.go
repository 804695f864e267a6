// Package ops tests the packages, the image, the chart and the alert rules with the tools that
// operators use: systemd, dpkg, rpm, buildah, podman, Compose, Helm, kube-apiserver and promtool.
//
// The tests need root and the build tag foreign. Run them with .ci/packaging, which provides the
// tools and the release builds.
package ops
