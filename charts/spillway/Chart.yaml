apiVersion: v2
name: spillway
description: Independent Kubernetes clusters lend each other capacity.
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">= 1.31.0-0"
home: https://github.com/spillway-dev/spillway
icon: https://raw.githubusercontent.com/spillway-dev/spillway/main/docs/overview.svg
sources:
  - https://github.com/spillway-dev/spillway
keywords: [multicluster, virtual-kubelet, offloading, bursting, migration, wireguard]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: networking
  artifacthub.io/images: |
    - name: spillwayd
      image: ghcr.io/spillway-dev/spillwayd:0.5.0
  artifacthub.io/crds: |
    - kind: Peering
      version: v1alpha1
      name: peerings.spillway.dev
      displayName: Peering
      description: Another cluster that lends capacity, borrows it, or both
    - kind: OffloadPolicy
      version: v1alpha1
      name: offloadpolicies.spillway.dev
      displayName: OffloadPolicy
      description: Which pods of a namespace run in peers
    - kind: Migration
      version: v1alpha1
      name: migrations.spillway.dev
      displayName: Migration
      description: Moves workloads between clusters in steps
    - kind: VolumeTransfer
      version: v1alpha1
      name: volumetransfers.spillway.dev
      displayName: VolumeTransfer
      description: Moves the PVCs of one pod between clusters
