//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// node is the CSI node service. The kubelet applies fsGroup itself.
type node struct {
	csi.UnimplementedNodeServer

	store         store
	name, cluster string

	mu sync.Mutex // serializes changes to mounts
}

func (n *node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{
		NodeId: n.name, AccessibleTopology: &csi.Topology{Segments: map[string]string{nodespec.StorageZoneLabel: n.cluster}},
	}, nil
}

func (*node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	resp := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
		csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		resp.Capabilities = append(resp.Capabilities, &csi.NodeServiceCapability{
			Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}},
		})
	}

	return resp, nil
}

func (n *node) NodeStageVolume(_ context.Context, req *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	v, err := n.store.get(req.GetVolumeId())
	if err != nil {
		return nil, err
	}

	target := req.GetStagingTargetPath()
	switch {
	case !slices.Contains(v.Nodes, n.name):
		err = status.Errorf(codes.FailedPrecondition, "volume %s is not attached to node %s", req.GetVolumeId(), n.name)
	case isMountPoint(target):
	case v.shared():
		err = command("mount", "--bind", v.data(), target)
	default:
		err = mountDisk(v, target, req.GetVolumeCapability().GetMount().GetMountFlags())
	}

	return &csi.NodeStageVolumeResponse{}, err
}

func (n *node) NodeUnstageVolume(_ context.Context, req *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return &csi.NodeUnstageVolumeResponse{}, unmount(req.GetStagingTargetPath())
}

func (n *node) NodePublishVolume(_ context.Context, req *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	source := req.GetStagingTargetPath()
	target := req.GetTargetPath()
	if !isMountPoint(source) {
		return nil, status.Errorf(codes.FailedPrecondition, "volume %s is not staged", req.GetVolumeId())
	}
	if isMountPoint(target) {
		return &csi.NodePublishVolumeResponse{}, nil
	}
	if err := os.MkdirAll(target, 0o750); err != nil {
		return nil, err
	}

	options := "bind"
	if req.GetReadonly() {
		options += ",ro"
	}
	return &csi.NodePublishVolumeResponse{}, command("mount", "-o", options, source, target)
}

func (n *node) NodeUnpublishVolume(_ context.Context, req *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := unmount(req.GetTargetPath()); err != nil {
		return nil, err
	}
	if err := os.Remove(req.GetTargetPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

func (n *node) NodeExpandVolume(_ context.Context, req *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v, err := n.store.get(req.GetVolumeId())
	if err == nil && !v.shared() {
		err = growMounted(v, req.GetStagingTargetPath())
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: v.Capacity}, err
}

func isMountPoint(path string) bool {
	var stat unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, path, 0, 0, &stat) == nil && stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

func unmount(path string) error {
	if !isMountPoint(path) {
		return nil
	}
	if err := unix.Unmount(path, 0); err != nil {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	return nil
}
