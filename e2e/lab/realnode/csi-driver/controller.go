//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// controller is the CSI controller service, without ControllerPublishVolume and ControllerUnpublishVolume: the
// attacher is in the same process and calls attach and detach.
type controller struct {
	csi.UnimplementedControllerServer

	mu    sync.Mutex // serializes changes to store
	store store
}

func (*controller) ControllerGetCapabilities(context.Context,
	*csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	resp := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		resp.Capabilities = append(resp.Capabilities, &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}},
		})
	}

	return resp, nil
}

// requestedFSType validates a request and returns the file system to create, which is empty for a shared directory.
func requestedFSType(req *csi.CreateVolumeRequest) (string, error) {
	shared := req.GetParameters()["shared"] == "true"
	fsType := ""
	for _, c := range req.GetVolumeCapabilities() {
		if c.GetBlock() != nil {
			return "", status.Error(codes.InvalidArgument, "volumeMode Block is not supported: use Filesystem")
		}
		if shared {
			continue
		}

		switch c.GetAccessMode().GetMode() {
		case csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER, csi.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER,
			csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY:
			return "", status.Error(codes.InvalidArgument,
				"a disk attaches to one node at a time: for ReadWriteMany or ReadOnlyMany use the class shared")
		}

		fsType = cmp.Or(c.GetMount().GetFsType(), ext4)
		if fsType != ext4 && fsType != xfs {
			return "", status.Errorf(codes.InvalidArgument, "file system %q is not supported: use ext4 or xfs", fsType)
		}
	}

	return fsType, nil
}

func (c *controller) CreateVolume(_ context.Context, req *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	fsType, err := requestedFSType(req)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	v, err := c.store.get(req.GetName())
	if status.Code(err) == codes.NotFound {
		v.FSType = fsType
		v.Capacity = req.GetCapacityRange().GetRequiredBytes()
		if err = c.create(v, req.GetVolumeContentSource().GetVolume().GetVolumeId()); err != nil {
			err = errors.Join(err, os.RemoveAll(v.dir))
		}
	}
	if err != nil {
		return nil, err
	}

	created := &csi.Volume{VolumeId: req.GetName(), CapacityBytes: v.Capacity, ContentSource: req.GetVolumeContentSource()}
	if !v.shared() {
		created.AccessibleTopology = req.GetAccessibilityRequirements().GetRequisite()
	}
	return &csi.CreateVolumeResponse{Volume: created}, nil
}

// create creates a volume, as a clone if sourceID is set. It first removes what an interrupted attempt left.
func (c *controller) create(v volume, sourceID string) error {
	if err := errors.Join(os.RemoveAll(v.dir), os.MkdirAll(v.dir, 0o700)); err != nil {
		return err
	}

	fill := v.format
	if sourceID != "" {
		source, err := c.store.get(sourceID)
		if err != nil {
			return err
		}
		fill = func() error { return v.cloneFrom(source) }
	}

	if err := fill(); err != nil {
		return err
	}
	return v.save()
}

func (c *controller) DeleteVolume(_ context.Context, req *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, err := c.store.get(req.GetVolumeId())
	if err != nil && status.Code(err) != codes.NotFound {
		return nil, err
	}
	if len(v.Nodes) > 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "volume %s is still attached to %v", req.GetVolumeId(), v.Nodes)
	}
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(v.dir)
}

func (c *controller) ControllerExpandVolume(_ context.Context,
	req *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	resp := &csi.ControllerExpandVolumeResponse{}
	return resp, c.update(req.GetVolumeId(), func(v *volume) error {
		v.Capacity = max(v.Capacity, req.GetCapacityRange().GetRequiredBytes())
		resp.CapacityBytes = v.Capacity
		resp.NodeExpansionRequired = !v.shared()
		return v.resize()
	})
}

func (c *controller) attach(id, node string) error {
	return c.update(id, func(v *volume) error {
		if slices.Contains(v.Nodes, node) {
			return nil
		}
		if !v.shared() && len(v.Nodes) > 0 {
			return status.Errorf(codes.FailedPrecondition, "volume %s is already attached to node %s", id, v.Nodes[0])
		}
		v.Nodes = append(v.Nodes, node)
		return nil
	})
}

func (c *controller) detach(id, node string) error {
	err := c.update(id, func(v *volume) error {
		v.Nodes = slices.DeleteFunc(v.Nodes, func(n string) bool { return n == node })
		return nil
	})
	if code := status.Code(err); code == codes.NotFound || code == codes.InvalidArgument {
		return nil // no such volume, so no attachment
	}
	return err
}

func (c *controller) update(id string, change func(*volume) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, err := c.store.get(id)
	if err != nil {
		return err
	}
	if err := change(&v); err != nil {
		return err
	}
	return v.save()
}
