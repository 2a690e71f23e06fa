# A PVC of this class gets its volume where its first pod is scheduled: at home or in a peer. Later pods follow the
# volume.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: spillway
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
provisioner: spillway.dev/volumes
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
# parameters:
#   spillway.dev/remote-class: fast     # the class at a peer; by default the peer's default class
#   spillway.dev/local-class: standard  # the class at home; by default the default class
---
# PersistentVolumes whose data is in a peer reference this driver. No node runs it, so they are never attached or
# mounted at home.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: volumes.spillway.dev
  labels: {{- include "spillway.labels" (list . "controller") | nindent 4 }}
spec:
  attachRequired: false
  podInfoOnMount: false
