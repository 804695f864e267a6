{{- /*
Creates no object. It fails a takeover that would silently reset the settings of a workload, and an
upgrade or takeover that would silently cut off clients. "helm template" cannot see the running
objects.
*/}}
{{- $name := include "strata.name" . }}
{{- $workloads := dict "members.yaml" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- if .Values.agents.enabled }}
{{- $_ := set $workloads "agents.yaml" (lookup "apps/v1" "DaemonSet" .Release.Namespace (printf "%s-agent" $name)) }}
{{- end }}
{{- $resets := list }}
{{- range $file, $live := $workloads }}
{{- if $live }}
  {{- /* The workload is the last document of its file. */}}
  {{- $new := include (printf "%s/%s" $.Template.BasePath $file) $ | splitList "\n---\n" | last | fromYaml }}
  {{- $from := int $live.spec.replicas }}
  {{- $to := int $new.spec.replicas }}
  {{- if not (dig "annotations" "meta.helm.sh/release-name" "" $live.metadata) }}
    {{- if ne $from $to }}
      {{- $resets = append $resets (printf "%d replicas (members.replicas)" $from) }}
    {{- end }}
    {{- $wanted := first $new.spec.template.spec.containers }}
    {{- range $live.spec.template.spec.containers }}
    {{- if eq .name $wanted.name }}
      {{- if ne .image $wanted.image }}
        {{- $resets = append $resets (printf "the image %s (image.repository, image.tag)" .image) }}
      {{- end }}
      {{- range .args }}
      {{- if not (has . $wanted.args) }}
        {{- $value := hasPrefix "--admin-open-discovery=" . | and (eq $file "agents.yaml") | ternary "openDiscovery" "extraArgs" }}
        {{- $resets = append $resets (printf "%s (%s.%s)" . (trimSuffix ".yaml" $file) $value) }}
      {{- end }}
      {{- end }}
    {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- with uniq $resets }}
{{- fail (printf "taking over %s would reset its settings: %s. Set the values in parentheses to match, and make changes with a later helm upgrade" $name (join "; " .)) }}
{{- end }}

{{- $running := or .Release.IsUpgrade (get $workloads "members.yaml") }}
{{- if and $running (not (kindIs "bool" .Values.networkPolicy.enabled)) }}
{{- if not (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace (printf "%s-member" $name)) }}
{{- fail (printf "%s has no network policy, and adding the default one would cut off clients in other namespaces: list them in networkPolicy.clients and set networkPolicy.enabled=true, or set networkPolicy.enabled=false" $name) }}
{{- end }}
{{- end }}
