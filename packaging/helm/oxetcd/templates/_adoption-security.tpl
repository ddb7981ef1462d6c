{{/* The checks of _adoption.tpl for auth, TLS and their Secrets. Old and new pods must accept each other during the rollout. */}}

{{- define "oxetcd.adoptAuth" -}}
{{- $auth := .values.auth }}
{{- $namespace := .root.Release.Namespace }}
{{- if or .old.ETCD_ROOT_PASSWORD .old.ETCD_ROOT_PASSWORD_FILE }}
  {{- $source := include "oxetcd.secretOfFile" (list .set (get .old "ETCD_ROOT_PASSWORD_FILE")) | fromJson }}
  {{- $password := "" }}
  {{- range .container.env }}
    {{- if eq .name "ETCD_ROOT_PASSWORD" }}{{ $source = (.valueFrom).secretKeyRef }}{{ $password = .value }}{{ end }}
  {{- end }}
  {{- $advice := "auth.existingSecret to the Secret with root's password" }}
  {{- with $source }}
    {{- $password = lookup "v1" "Secret" $namespace .name | dig "data" .key "" | b64dec }}
    {{- $advice = printf "auth.existingSecret=%s and auth.passwordKey=%s" .name .key }}
  {{- end }}
  {{- if not $auth.existingSecret }}
    set {{ $advice }}
  {{- else }}
    {{- $new := lookup "v1" "Secret" $namespace $auth.existingSecret | dig "data" $auth.passwordKey "" | b64dec }}
    {{- if and $password $new (ne (trimSuffix "\n" $password) (trimSuffix "\n" $new)) }}
      set {{ $advice }}, because the Secret {{ $auth.existingSecret }} has another password than the running pods
    {{- end }}
  {{- end }}
{{- else if and $auth.existingSecret (not $auth.turningOff) }}
  clear auth.existingSecret, which would turn auth on; if you have enabled auth by hand, set auth.turningOff=true until the rollout is complete
{{- end }}

{{- $token := dict }}
{{- range get .old "ETCD_AUTH_TOKEN" | splitList "," }}{{ $_ := set $token (splitList "=" . | first) (splitList "=" . | last) }}{{ end }}
{{- if and $token.jwt (or $auth.existingSecret .old.ETCD_ROOT_PASSWORD .old.ETCD_ROOT_PASSWORD_FILE) }}
  {{- $source := include "oxetcd.secretOfFile" (list .set (get $token "priv-key")) | fromJson }}
  {{- range $key, $value := dict "existingSecret" $source.name "key" $source.key "signMethod" (get $token "sign-method") "ttl" $token.ttl }}
    {{- if and $value (ne $value (get $auth.jwt $key)) }}
      set auth.jwt.{{ $key }}={{ $value }}
    {{- end }}
  {{- end }}
  {{- if not (or $source $auth.jwt.existingSecret) }}
    set auth.jwt.existingSecret to the Secret with the key that signs tokens
  {{- end }}
{{- else if and $auth.existingSecret $auth.jwt.existingSecret }}
  clear auth.jwt.existingSecret, because the running pods issue simple tokens
{{- end }}
{{- end -}}

{{- define "oxetcd.adoptTls" -}}
{{- range $side, $prefix := dict "client" "ETCD_" "peer" "ETCD_PEER_" }}
  {{- $tls := get $.values.tls $side }}
  {{- $urls := eq $side "peer" | ternary $.old.ETCD_INITIAL_ADVERTISE_PEER_URLS $.old.ETCD_LISTEN_CLIENT_URLS | default "" }}
  {{- $isOn := hasPrefix "https:" $urls }}
  {{- $isAuto := eq (get $.old (print $prefix "AUTO_TLS")) "true" }}
  {{- if ne $isOn $tls.enabled }}
    set tls.{{ $side }}.enabled={{ $isOn }}
  {{- end }}
  {{- if and $isOn $isAuto (eq $side "client") }}
    upgrade with Bitnami's chart and auth.client.existingSecret instead of useAutoTLS, because a member that rejoins verifies the others
  {{- else if and $isOn (eq $side "peer") (ne $isAuto (not (empty $tls.auto))) }}
    set tls.peer.auto={{ $isAuto }}
  {{- end }}
  {{- if and $isOn (not $isAuto) }}
    {{- $secret := (include "oxetcd.secretOfFile" (list $.set (get $.old (print $prefix "CERT_FILE"))) | fromJson).name }}
    {{- if or (not $tls.existingSecret) (and $secret (ne $secret $tls.existingSecret)) }}
      set tls.{{ $side }}.existingSecret{{ with $secret }}={{ . }}{{ end }}
    {{- end }}
    {{- range $file, $variable := dict "cert" "CERT_FILE" "key" "KEY_FILE" "ca" "TRUSTED_CA_FILE" }}
      {{- with get $.old (print $prefix $variable) }}
        {{- if ne (base .) (get $tls.files $file) }}
          set tls.{{ $side }}.files.{{ $file }}={{ base . }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* With a CA, etcd requires a client certificate even without --client-cert-auth. */}}
{{- $isRequired := not (empty .old.ETCD_TRUSTED_CA_FILE) }}
{{- if ne $isRequired .values.tls.client.requireClientCertificate }}
  set tls.client.requireClientCertificate={{ $isRequired }}
{{- end }}
{{- end -}}

{{/* Without one of its files, the first new pod would not start. Outside an adoption, a Secret may be created later. */}}
{{- define "oxetcd.adoptSecrets" -}}
{{- $values := .values }}
{{- $keys := dict "auth" (list $values.auth.passwordKey) "jwt" (list $values.auth.jwt.key) "restore" (list "identity") }}
{{- range $side := list "client" "peer" }}{{ $_ := set $keys $side (values (get $values.tls $side).files | sortAlpha) }}{{ end }}
{{- $secrets := include "oxetcd.secrets" .root | fromJson }}
{{- with $values.backup.credentialsSecret }}{{ $_ := set $secrets "backup" . }}{{ end }}
{{- range $purpose, $name := $secrets }}
  {{- with lookup "v1" "Secret" $.root.Release.Namespace $name }}
    {{- $data := .data | default dict }}
    {{- range get $keys $purpose | default list }}
      {{- if not (get $data .) }}
        add the key {{ . }} to the Secret {{ $name }}, or name one of its keys in the values: {{ keys $data | sortAlpha | join ", " }}
      {{- end }}
    {{- end }}
  {{- else }}
    create the Secret {{ $name }}, which does not exist, or name another one
  {{- end }}
{{- end }}
{{- end -}}
