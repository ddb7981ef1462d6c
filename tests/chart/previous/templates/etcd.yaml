{{- $isChart8 := eq (int .Values.chart) 8 }}
{{- $selector := dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/instance" "etcd" }}
{{- if not $isChart8 }}{{ $_ := set $selector "app.kubernetes.io/component" "etcd" }}{{ end }}
{{- $labels := toJson $selector }}
{{- $domain := printf "etcd-headless.%s.svc.cluster.local" .Release.Namespace }}
apiVersion: v1
kind: Secret
metadata: {name: etcd, labels: {{ $labels }}}
data: {etcd-root-password: {{ b64enc .Values.password }}}
---
apiVersion: v1
kind: Secret
metadata: {name: etcd-jwt-token, labels: {app.kubernetes.io/name: etcd}}
data: {jwt-token.pem: {{ genPrivateKey "rsa" | b64enc }}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: etcd}
---
apiVersion: v1
kind: Service
metadata: {name: etcd-headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
---
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  selector: {{ $labels }}
  ports: [{name: client, port: 2379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
  labels: {{ merge (dict "helm.sh/chart" (printf "etcd-%d.0.0" (int .Values.chart))) $selector | toJson }}
spec:
  replicas: 3
  serviceName: etcd-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ merge (dict) $selector .Values.podLabels | toJson }}}
    spec:
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      serviceAccountName: etcd
      securityContext: {fsGroup: 1001, runAsUser: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: etcd
          {{- if $isChart8 }}
          image: localhost/etcd:3.5.0-previous
          {{- if .Values.removeMemberOnContainerTermination }}
          lifecycle: {preStop: {exec: {command: [/opt/bitnami/scripts/etcd/prestop.sh]}}}
          {{- end }}
          {{- else }}
          image: localhost/etcd:3.6.5-0
          {{- end }}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - {name: BITNAMI_DEBUG, value: "false"}
            - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            {{- if $isChart8 }}
            - {name: ETCD_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: etcd, key: etcd-root-password}}}
            - {name: SERVERS, value: "{{ range until 3 }}{{ if . }},{{ end }}etcd-{{ . }}.{{ $domain }}:2379{{ end }}"}
            {{- else }}
            - {name: ETCD_ROOT_PASSWORD_FILE, value: unused}
            {{- end }}
            - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/token/jwt-token.pem,sign-method=RS256,ttl=10m"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: "http://$(ETCD_NAME).{{ $domain }}:2379,http://etcd.{{ .Release.Namespace }}.svc.cluster.local:2379"
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(ETCD_NAME).{{ $domain }}:2380"}
            - name: ETCD_INITIAL_CLUSTER
              value: "{{ range until 3 }}{{ if . }},{{ end }}etcd-{{ . }}=http://etcd-{{ . }}.{{ $domain }}:2380{{ end }}"
          resources: {requests: {cpu: 50m}}
          {{- /* As in Bitnami's chart, the delay outlasts the DNS cache. */}}
          readinessProbe: {httpGet: {path: /readyz, port: 2379}, periodSeconds: 2, initialDelaySeconds: 32}
          volumeMounts: [{name: data, mountPath: /bitnami/etcd}, {name: token, mountPath: /token}]
      volumes: [{name: token, secret: {secretName: etcd-jwt-token}}]
  volumeClaimTemplates:
    - metadata: {name: data, labels: {{ toJson .Values.claimLabels }}}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
