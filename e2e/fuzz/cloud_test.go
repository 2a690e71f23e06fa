//go:build linux

package fuzz

import corev1 "k8s.io/api/core/v1"

// externalVolume returns a volume source backed by network or cloud storage.
func (g *generator) externalVolume() corev1.VolumeSource {
	if g.bool() {
		return g.networkVolume()
	}
	return g.cloudVolume()
}

func (g *generator) networkVolume() corev1.VolumeSource {
	return oneOf(g,
		func(s *corev1.VolumeSource) {
			s.GitRepo = &corev1.GitRepoVolumeSource{Repository: "https://git.example.com/x", Revision: "main",
				Directory: pick(g, "", "src")}
		},
		func(s *corev1.VolumeSource) {
			s.NFS = &corev1.NFSVolumeSource{Server: "nfs.example.com", Path: "/" + g.path(), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) { s.ISCSI = g.iscsi() },
		func(s *corev1.VolumeSource) {
			s.Glusterfs = &corev1.GlusterfsVolumeSource{EndpointsName: "gluster", Path: g.path(), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			s.RBD = &corev1.RBDVolumeSource{CephMonitors: []string{"192.0.2.1:6789"}, RBDImage: "image",
				FSType: g.fsType(), RBDPool: "pool",
				RadosUser: "admin", Keyring: "/etc/ceph/keyring", SecretRef: g.secretPointer(), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			s.CephFS = &corev1.CephFSVolumeSource{Monitors: []string{"192.0.2.1:6789"}, Path: "/", User: "admin", SecretFile: "/etc/ceph/s",
				SecretRef: g.secretPointer(), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			lun := g.Int32N(256)
			s.FC = &corev1.FCVolumeSource{TargetWWNs: []string{"500a0982991b8dc5"}, Lun: &lun, FSType: g.fsType(), ReadOnly: g.bool()}
			if g.bool() {
				s.FC.TargetWWNs = nil
				s.FC.WWIDs = []string{"3600508b400105e210000900000490000"}
			}
		},
		func(s *corev1.VolumeSource) {
			s.FlexVolume = &corev1.FlexVolumeSource{Driver: "example.com/flex", FSType: g.fsType(),
				SecretRef: g.secretPointer(), ReadOnly: g.bool(),
				Options: map[string]string{"example.com/option": g.text()}}
		},
		func(s *corev1.VolumeSource) {
			s.Flocker = pick(g, &corev1.FlockerVolumeSource{DatasetName: "set"}, &corev1.FlockerVolumeSource{DatasetUUID: "a1b2"})
		},
		func(s *corev1.VolumeSource) {
			s.Quobyte = &corev1.QuobyteVolumeSource{Registry: "192.0.2.1:7861,192.0.2.2:7861", Volume: "v",
				ReadOnly: g.bool(), User: "u", Group: "g", Tenant: "t"}
		},
	)
}

func (g *generator) iscsi() *corev1.ISCSIVolumeSource {
	v := &corev1.ISCSIVolumeSource{TargetPortal: "192.0.2.1:3260", IQN: "iqn.2001-04.com.example:storage",
		Lun: g.Int32N(256), ISCSIInterface: pick(g, "", "default"),
		FSType: g.fsType(), ReadOnly: g.bool(), Portals: []string{"192.0.2.2:3260"}, SecretRef: g.secretPointer(),
		InitiatorName: maybe(g, 50, func() string { return "iqn.1994-05.com.redhat:a1b2" })}
	if v.SecretRef != nil {
		v.DiscoveryCHAPAuth = g.bool()
		v.SessionCHAPAuth = g.bool()
	}
	return v
}

func (g *generator) cloudVolume() corev1.VolumeSource {
	return oneOf(g,
		func(s *corev1.VolumeSource) {
			s.GCEPersistentDisk = &corev1.GCEPersistentDiskVolumeSource{PDName: "disk", FSType: g.fsType(),
				Partition: g.Int32N(256), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			s.AWSElasticBlockStore = &corev1.AWSElasticBlockStoreVolumeSource{VolumeID: "vol-0a", FSType: g.fsType(),
				Partition: g.Int32N(256), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			s.Cinder = &corev1.CinderVolumeSource{VolumeID: "v", FSType: g.fsType(), ReadOnly: g.bool(), SecretRef: g.secretPointer()}
		},
		func(s *corev1.VolumeSource) {
			s.AzureFile = &corev1.AzureFileVolumeSource{SecretName: g.secret().Name, ShareName: "share", ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) { s.AzureDisk = g.azureDisk() },
		func(s *corev1.VolumeSource) {
			s.VsphereVolume = &corev1.VsphereVirtualDiskVolumeSource{VolumePath: "[ds] v.vmdk", FSType: g.fsType(),
				StoragePolicyName: "gold", StoragePolicyID: "7"}
		},
		func(s *corev1.VolumeSource) {
			s.PhotonPersistentDisk = &corev1.PhotonPersistentDiskVolumeSource{PdID: "p", FSType: g.fsType()}
		},
		func(s *corev1.VolumeSource) {
			s.PortworxVolume = &corev1.PortworxVolumeSource{VolumeID: "p", FSType: g.fsType(), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			secret := g.secret()
			s.ScaleIO = &corev1.ScaleIOVolumeSource{Gateway: "https://sio.example.com", System: "s", SecretRef: &secret,
				SSLEnabled: g.bool(), ProtectionDomain: "d",
				StoragePool: "p", StorageMode: "ThinProvisioned", VolumeName: "v", FSType: g.fsType(), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			s.StorageOS = &corev1.StorageOSVolumeSource{VolumeName: "v", VolumeNamespace: "elsewhere",
				FSType: g.fsType(), ReadOnly: g.bool(), SecretRef: g.secretPointer()}
		},
	)
}

func (g *generator) azureDisk() *corev1.AzureDiskVolumeSource {
	v := &corev1.AzureDiskVolumeSource{DiskName: "d", DataDiskURI: "https://example.blob.core.windows.net/c/d.vhd",
		FSType: maybe(g, 50, g.fsType), ReadOnly: maybe(g, 50, g.bool),
		CachingMode: maybe(g, 50, func() corev1.AzureDataDiskCachingMode {
			return pick(g, corev1.AzureDataDiskCachingNone, corev1.AzureDataDiskCachingReadOnly)
		})}

	if g.bool() {
		kind := corev1.AzureManagedDisk
		v.Kind = &kind
		v.DataDiskURI = "/subscriptions/s/resourcegroups/g/providers/microsoft.compute/disks/d"
	}
	return v
}
