//go:build linux

package transfers

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const filesDir = "/files"

// TestAwkwardFiles moves a pod's two PVCs there and back under the Pod Security Standard baseline. The mover's own tests
// cover file content; this one shows that its pods have the privileges and mounts to preserve it.
func TestAwkwardFiles(t *testing.T) {
	t.Parallel()
	f := newFixture(t, map[string]string{"pod-security.kubernetes.io/enforce": "baseline"})
	spec := f.writerSpec(testbed.PodName)
	spec.Containers[0].Image = realnode.DatabaseImage
	spec.Containers[0].VolumeMounts = append(spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: "files", MountPath: filesDir})
	set := testbed.StatefulSet("db", spec, lab.ClassDisk, "64Mi")
	set.Spec.VolumeClaimTemplates = append(set.Spec.VolumeClaimTemplates, *testbed.PVC("files", lab.ClassDisk, "64Mi"))
	f.create(set)
	w := f.newWriter("db-0")
	pod := f.expectServing(home, w)
	f.check(writeAwkwardFiles(f.hostPath(pod, filesDir)))
	f.expectFiles(pod, writeAwkwardFiles)

	f.migrateUntilStop(statefulSet, peer)
	f.check(changeAwkwardFiles(f.hostPath(pod, filesDir)))
	f.allowStop()
	f.awaitEnd(v1alpha1.MigrationCompleted)
	f.expectFiles(f.expectServing(peer, w), writeAwkwardFiles, changeAwkwardFiles)
	if n := len(f.transfers()); n != 1 {
		t.Errorf("%d transfers have moved the PVCs of one pod", n)
	}

	f.control("rollback")
	f.expectFiles(f.expectServing(home, w), writeAwkwardFiles, changeAwkwardFiles)
	f.release()
	f.expectOnlyVolumes(2, 0)
}

// expectFiles builds a reference beside a pod's volume, and lets rsync in the pod compare the two.
func (f *fixture) expectFiles(pod testbed.Pod, steps ...func(dir string) error) {
	f.Helper()
	const reference = "/tmp/reference"
	dir := f.hostPath(pod, reference)
	f.check(os.Mkdir(dir, 0o755))

	for _, step := range steps {
		f.check(step(dir))
	}

	out, err := f.Exec(f.Context(), pod, "rsync", "-naHAXci", "--delete", "--numeric-ids", "--modify-window=-1",
		"--exclude=/lost+found", reference+"/", filesDir+"/")
	if err != nil || out != "" {
		f.Fatalf("rsync finds differences in %s (%v):\n%s", pod.Cluster, err, out)
	}
}

// writeAwkwardFiles fills dir with the same files on every call.
func writeAwkwardFiles(dir string) error {
	in := func(name string) string { return filepath.Join(dir, name) }
	write := func(name string, owner int, mode uint32) error {
		return errors.Join(os.WriteFile(in(name), []byte("content of "+name), 0o600),
			os.Chown(in(name), owner, owner+1), unix.Chmod(in(name), mode))
	}
	mkdir := func(name string, owner int, mode uint32) error {
		return errors.Join(os.Mkdir(in(name), 0o700), os.Chown(in(name), owner, owner+1), unix.Chmod(in(name), mode))
	}
	return errors.Join(
		os.Chown(dir, 999, 999), unix.Chmod(dir, 0o2775),
		mkdir("private", 4242, 0o700), write("private/table", 4242, 0o600), write("unreadable", 4243, 0),
		mkdir("read-only", 1000, 0o555), write("read-only/file", 1000, 0o444), mkdir("sticky", 0, 0o1777),
		write("setuid", 1000, 0o6755), write("program", 0, 0o755), write("rewritten", 0, 0o644), write("becomes-a-directory", 0, 0o644),
		write("space, newline\n and \xff", 0, 0o644), write(strings.Repeat("n", 255), 0, 0o644),
		os.Link(in("private/table"), in("hard-link")), unix.Mkfifo(in("fifo"), 0o600),
		os.Symlink("/data/records", in("absolute")), os.Symlink("../../nowhere", in("dangling")), os.Lchown(in("dangling"), 7, 7),
		unix.Setxattr(in("private/table"), "user.checksum", []byte{0, 1, 0xff}, 0),
		unix.Setxattr(in("program"), "security.capability", netBindCapability(), 0),
		unix.Setxattr(in("private/table"), "system.posix_acl_access", aclForUser(1234), 0),
		unix.Setxattr(in("sticky"), "system.posix_acl_default", aclForUser(1234), 0),
		write("sparse", 0, 0o644), os.Truncate(in("sparse"), 128*mebibyte), // larger than the volume
		resetTimes(dir),
	)
}

// changeAwkwardFiles replaces a file with a directory, and changes another without a trace in its size or mtime.
func changeAwkwardFiles(dir string) error {
	replaced := filepath.Join(dir, "becomes-a-directory")
	return errors.Join(
		os.Remove(replaced), os.Mkdir(replaced, 0o700),
		os.WriteFile(filepath.Join(dir, "rewritten"), []byte("CONTENT OF REWRITTEN"), 0o644), resetTimes(dir),
	)
}

func resetTimes(dir string) error {
	at := unix.Timespec{Sec: 1_000_000_000, Nsec: 123_456_789}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW))
	})
}

// netBindCapability returns the attribute that `setcap cap_net_bind_service=ep` writes.
func netBindCapability() []byte {
	const revision2Effective = 0x02000001
	value, _ := binary.Append(nil, binary.LittleEndian, [5]uint32{revision2Effective, 1 << unix.CAP_NET_BIND_SERVICE})
	return value
}

// aclForUser returns the attribute of an ACL that lets the owner read and write, and one more user read.
func aclForUser(uid uint32) []byte {
	const (
		version = 2
		owner   = 0x01
		user    = 0x02
		group   = 0x04
		mask    = 0x10
		other   = 0x20
		noID    = 1<<32 - 1
	)

	value, _ := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, []struct {
		Tag, Permissions uint16
		ID               uint32
	}{{owner, 6, noID}, {user, 4, uid}, {group, 0, noID}, {mask, 4, noID}, {other, 0, noID}})
	return value
}
