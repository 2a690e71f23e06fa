{{- if .Values.node.enabled }}
{{- $n := .Values.node }}
# The node agent programs routes, NAT and packet filters for peers. On gateways it also runs the tunnels.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: spillway-node
  namespace: spillway-node
  labels: {{- include "spillway.labels" (list . "node") | nindent 4 }}
spec:
  revisionHistoryLimit: 3
  selector:
    matchLabels: {{- include "spillway.selector" (list . "node") | nindent 6 }}
  # A gateway slot fails over when its agent terminates. Two failovers within seconds can drop a packet and both of its
  # retransmissions.
  minReadySeconds: {{ ternary 0 5 $n.clean }}
  updateStrategy:
    # Only one agent can run on a node, so the old one terminates first. Its kernel state stays in place until the new
    # agent adopts it.
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: {{ ternary "100%" $n.maxUnavailable $n.clean }}, maxSurge: 0}
  template:
    metadata:
      labels: {{- include "spillway.labels" (list . "node") | nindent 8 }}
        {{- with $n.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: spillwayd
        {{- with $n.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: spillway-node
      automountServiceAccountToken: true
      {{- with include "spillway.priorityClass" (list . "node") }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with include "spillway.pullSecrets" . }}
      {{- . | nindent 6 }}
      {{- end }}
      terminationGracePeriodSeconds: {{ $n.terminationGracePeriodSeconds }}
      # The agent configures the node's network.
      hostNetwork: true
      # Resolve peers' gateways with the node's DNS, because the cluster's DNS starts after the agent and may be
      # unavailable.
      dnsPolicy: Default
      securityContext:
        # Added capabilities are effective only for root, because Kubernetes does not set ambient capabilities.
        runAsUser: 0
        runAsGroup: 0
        runAsNonRoot: false
        seccompProfile: {type: RuntimeDefault}
      {{- with $n.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $n.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- include "spillway.realNodeAffinity" (list $ $n) | nindent 8 }}
      containers:
        - name: spillwayd
          image: {{ include "spillway.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - node
            {{- if $n.clean }}
            - clean
            - --stay
            - --state-file=/host/state/{{ base $n.stateDir }}/node.json
            {{- end }}
            - --http-port={{ $n.httpPort }}
            {{- if not $n.clean }}
            {{- with include "spillway.access" . }}
            - --http-access={{ . }}
            {{- end }}
            - --log-level={{ .Values.logLevel }}
            - --sysctl-dir=/host/proc/sys/net
            - --port={{ include "spillway.port" . }}
            - --gossip-port={{ .Values.network.gossipPort }}
            {{- if eq $n.wireguard "Userspace" }}
            - --userspace
            {{- end }}
            - --dns={{ .Values.network.dns.enabled }}
            {{- with .Values.network.dns.upstream }}
            - --dns-upstream={{ join "," . }}
            {{- end }}
            - --cluster-domain={{ .Values.clusterDomain }}
            {{- with $n.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- range .Values.controller.extraEnv }}
            {{- /* The tunnel's TLS transport uses the controller's proxy. A Secret is not in the agents' namespace. */}}
            {{- if and .value (has (upper .name) (list "HTTPS_PROXY" "NO_PROXY")) }}
            - {name: TUNNEL_{{ .name }}, value: {{ .value | quote }}}
            {{- end }}
            {{- end }}
            {{- include "spillway.env" $n | trim | nindent 12 }}
          ports:
            - {name: http, containerPort: {{ $n.httpPort }}, hostPort: {{ $n.httpPort }}}
          # The thresholds are generous, because probes are slow on a node with saturated CPUs.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{- toYaml $n.resources | nindent 12 }}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            {{- with $n.seLinuxOptions }}
            seLinuxOptions: {{- toYaml . | nindent 14 }}
            {{- end }}
            capabilities:
              drop: [ALL]
              add:
                # Manage links, routes, rules, nftables, WireGuard, conntrack entries and net sysctls.
                - NET_ADMIN
                # Serve DNS for tenants' pods on port 53 of a link-local address.
                - NET_BIND_SERVICE
          {{- if $n.clean }}
          volumeMounts:
            - {name: state, mountPath: /host/state}
      volumes:
        # The parent of the state directory, so that the directory itself can be deleted too.
        - name: state
          hostPath: {path: {{ dir $n.stateDir }}, type: Directory}
          {{- else }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/spillway}
            - {name: sysctls, mountPath: /host/proc/sys/net}
            - {name: wireguard, mountPath: /var/run/wireguard}
            {{- if ne $n.wireguard "Kernel" }}
            - {name: tun, mountPath: /dev/net/tun}
            {{- end }}
      volumes:
        # Stores the last known peer state across reboots, so that the agent can start while the API server is
        # unavailable.
        - name: state
          hostPath: {path: {{ $n.stateDir }}, type: DirectoryOrCreate}
        # Set IP forwarding, and the reverse path filter of the agent's links. A container's own /proc/sys is read-only.
        - name: sysctls
          hostPath: {path: /proc/sys/net, type: Directory}
        {{- if ne $n.wireguard "Kernel" }}
        # The TUN device for userspace WireGuard, on kernels without WireGuard.
        - name: tun
          hostPath: {path: /dev/net/tun, type: CharDevice}
        {{- end }}
        # The configuration sockets of userspace WireGuard.
        - name: wireguard
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
          {{- end }}
{{- end }}
