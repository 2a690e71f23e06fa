//go:build linux

// Command csi-driver is the lab's CSI driver. A volume is a sparse file with a file system, which one node at a time
// mounts through a loop device, or a directory that all nodes share.
//
//	csi-driver controller DIR SOCKET KUBECONFIG   runs beside the cluster: the controller service and the attacher
//	csi-driver node DIR NODE CLUSTER              runs in each real node and registers with its kubelet
//
// DIR holds the volumes of one cluster. Mounts exist only in a node's mount namespace, and the kernel detaches a loop
// device when its last mount is gone, so a killed node leaves neither behind. A /dev/loopN that the kernel has added
// stays.
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// nodeSocket is in the directory that the kubelet watches for plug-ins.
const nodeSocket = "/var/lib/kubelet/plugins_registry/" + nodespec.StorageDriver + ".sock"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	log := zap.Must(zap.NewDevelopment(zap.AddStacktrace(zap.PanicLevel)))
	err := run(ctx, log, os.Args[1:])
	stop()
	if err != nil {
		log.Fatal("exiting", zap.Error(err))
	}
}

func run(ctx context.Context, log *zap.Logger, args []string) error {
	server := grpc.NewServer(grpc.UnaryInterceptor(logCalls(log)))
	csi.RegisterIdentityServer(server, identity{})
	switch {
	case len(args) == 4 && args[0] == "controller":
		c := &controller{store: store(args[1])}
		csi.RegisterControllerServer(server, c)
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return serve(ctx, server, args[2]) })
		g.Go(func() error { return runAttacher(ctx, log, args[3], c) })
		return g.Wait()
	case len(args) == 4 && args[0] == "node":
		csi.RegisterNodeServer(server, &node{store: store(args[1]), name: args[2], cluster: args[3]})
		registration.RegisterRegistrationServer(server, registrar{log: log})
		return serve(ctx, server, nodeSocket)
	}

	return errors.New("usage: csi-driver controller DIR SOCKET KUBECONFIG, or csi-driver node DIR NODE CLUSTER")
}

func serve(ctx context.Context, server *grpc.Server, socket string) error {
	if err := os.MkdirAll(filepath.Dir(socket), 0o750); err != nil {
		return err
	}
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove stale socket: %w", err)
	}

	listener, err := (&net.ListenConfig{}).Listen(ctx, "unix", socket)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, server.Stop)()
	return server.Serve(listener)
}

// logCalls logs the calls that fail or concern a volume.
func logCalls(log *zap.Logger) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		resp, err := handler(ctx, req)
		if err != nil {
			log.Error("call failed", zap.String("method", info.FullMethod), zap.Any("request", req), zap.Error(err))
		} else if r, ok := req.(interface{ GetVolumeId() string }); ok {
			log.Info("call succeeded", zap.String("method", info.FullMethod), zap.String("volume", r.GetVolumeId()))
		}
		return resp, err
	}
}

// command runs a program. It takes no context: a caller's timeout must not interrupt a change to a file system.
func command(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return nil
}

type identity struct {
	csi.UnimplementedIdentityServer
}

func (identity) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: nodespec.StorageDriver, VendorVersion: "v1"}, nil
}

func (identity) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (identity) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	service := func(t csi.PluginCapability_Service_Type) *csi.PluginCapability {
		return &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}}
	}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: []*csi.PluginCapability{
		service(csi.PluginCapability_Service_CONTROLLER_SERVICE),
		service(csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS),
		{Type: &csi.PluginCapability_VolumeExpansion_{
			VolumeExpansion: &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE},
		}},
	}}, nil
}

// registrar answers the kubelet's plug-in watcher. The node service is on the same socket.
type registrar struct {
	registration.UnimplementedRegistrationServer

	log *zap.Logger
}

func (registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: nodespec.StorageDriver, SupportedVersions: []string{"1.0.0"}}, nil
}

func (r registrar) NotifyRegistrationStatus(_ context.Context,
	s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	r.log.Info("registration status", zap.Bool("registered", s.GetPluginRegistered()), zap.String("error", s.GetError()))
	return &registration.RegistrationStatusResponse{}, nil
}
