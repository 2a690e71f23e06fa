//go:build linux

package main

import (
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Kubernetes does not make these calls while its objects are consistent, so TestStorage cannot show the refusals.
func TestController_ProtectsAttachedDisk(t *testing.T) {
	c := &controller{store: store(t.TempDir())}
	if _, err := c.CreateVolume(t.Context(),
		&csi.CreateVolumeRequest{Name: "disk", Parameters: map[string]string{"shared": "true"}}); err != nil {
		t.Fatal(err)
	}

	if err := c.update("disk", func(v *volume) error {
		v.FSType = ext4
		return nil
	}); err != nil { // a disk without mkfs
		t.Fatal(err)
	}

	remove := func(id string) error {
		_, err := c.DeleteVolume(t.Context(), &csi.DeleteVolumeRequest{VolumeId: id})
		return err
	}
	for _, step := range []struct {
		name string
		err  error
		want codes.Code
	}{
		{"attach", c.attach("disk", "a"), codes.OK},
		{"attach again", c.attach("disk", "a"), codes.OK},
		{"attach to a second node", c.attach("disk", "b"), codes.FailedPrecondition},
		{"delete while attached", remove("disk"), codes.FailedPrecondition},
		{"delete the whole store", remove("."), codes.InvalidArgument},
		{"detach", c.detach("disk", "a"), codes.OK},
		{"delete", remove("disk"), codes.OK},
		{"delete again", remove("disk"), codes.OK},
		{"attach after deletion", c.attach("disk", "b"), codes.NotFound},
		{"detach after deletion", c.detach("disk", "b"), codes.OK},
	} {
		if status.Code(step.err) != step.want {
			t.Errorf("%s: got %v, want %s", step.name, step.err, step.want)
		}
	}
}
