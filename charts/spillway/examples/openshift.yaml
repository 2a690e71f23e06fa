# OpenShift assigns the controller's user. For the agents, run:
# oc adm policy add-scc-to-user privileged -z spillway-node -n spillway-node
controller:
  podSecurityContext:
    runAsUser: null
    runAsGroup: null
    fsGroup: null
node:
  seLinuxOptions: {type: spc_t}
