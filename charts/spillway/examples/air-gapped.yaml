# Pulls the image from your own registry, by digest. The image pull Secret must exist in spillway-system and
# spillway-node, so create both namespaces and the Secrets first. Label spillway-node with
# pod-security.kubernetes.io/enforce=privileged.
image:
  repository: registry.example.internal:5000/mirror/spillwayd
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
imagePullSecrets:
  - name: registry
node:
  createNamespace: false
controller:
  extraEnv:
    # Use the proxy for the peers' API servers and the tunnel's TLS transport, but not for this cluster's API server or pods.
    - {name: HTTPS_PROXY, value: "http://proxy.example.internal:3128"}
    - {name: NO_PROXY, value: "10.0.0.0/8,.svc,.cluster.local"}
