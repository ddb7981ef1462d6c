{{- include "oxetcd.checks" . -}}
{{- $name := include "oxetcd.name" . -}}
{{- $secrets := include "oxetcd.secrets" . | fromJson -}}
{{- $tokenPath := include "oxetcd.otherTokenPath" . | default "/var/run/secrets/kubernetes.io/serviceaccount" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "oxetcd.metadata" (list . "") | nindent 2 }}
  {{- /* For the checks of the next upgrade. A lookup of the policy would fail for a user who may not read policies. */}}
  {{- if include "oxetcd.egress" . }}
  annotations: {oxetcd/egress-rules: "true"}
  {{- end }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  {{- /* No member is ready before a quorum runs. */}}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "oxetcd.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "oxetcd.podLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "oxetcd.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 180 | int }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else }}
      {{- $members := dict "matchLabels" (include "oxetcd.selector" . | fromYaml) | toJson }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $members }}}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $members }}}
            - weight: 50
              podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {{ $members }}}
      {{- end }}
      containers:
        - name: etcd
          {{- include "oxetcd.container" . | nindent 10 }}
          command: [etcd]
          args:
            {{- range include "oxetcd.args" . | fromJsonArray }}
            - {{ quote . }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-members}
            {{- with .Values.backup.credentialsSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          env:
            {{- include "oxetcd.env" . | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- /* Up to 30 minutes to read a large database. */}}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: tmp, mountPath: /tmp}
            - {name: rules, mountPath: /etc/etcd/rules, readOnly: true}
            - {name: stateful-set-token, mountPath: {{ $tokenPath }}, readOnly: true}
            {{- if .Values.backup.existingClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- with include "oxetcd.secretMounts" $secrets | trim }}{{ nindent 12 . }}{{ end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: rules, configMap: {name: {{ $name }}-rules}}
        {{- /* Not mounted automatically, so that injected sidecars do not get the token. */}}
        - name: stateful-set-token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- with .Values.backup.existingClaim }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- with include "oxetcd.secretVolumes" $secrets | trim }}{{ nindent 8 . }}{{ end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    {{- /* They are immutable, and an adopted release may have fields that this chart has no value for. */}}
    {{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    - {{ pick . "metadata" "spec" | toJson }}
    {{- else }}
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
        {{- with include "oxetcd.storageClass" . }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
    {{- end }}
