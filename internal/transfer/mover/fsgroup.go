//go:build linux

package mover

import "golang.org/x/sys/unix"

// checkFSGroup refuses a source in which a kubelet that applies fsGroup would change a mode. It accepts a volume whose
// top directory shows that the kubelet applies fsGroup here too, because any restart of the pod would then do the same.
func (l *listing) checkFSGroup(fsGroup int64) error {
	const (
		filePermissions = 0o660
		dirPermissions  = 0o770
	)
	found := int32(noEntry)
	applied := false
	for i, e := range l.entries {
		if e.Parent == noEntry {
			var top unix.Stat_t // read from the disk, because a restricted mover lists the top directory without metadata
			applied = unix.Fstat(l.volumeOf(int32(i)).fd, &top) == nil && int64(top.Gid) == fsGroup && top.Mode&unix.S_ISGID != 0
			continue
		}

		changes := (e.kind() == unix.S_IFREG && e.Mode&filePermissions != filePermissions) ||
			(e.kind() == unix.S_IFDIR && e.Mode&dirPermissions != dirPermissions)

		// A file that only its owner can read, such as a key, is the most telling example.
		isPrivate := func(e *entry) bool { return e.kind() == unix.S_IFREG && e.Mode&0o077 == 0 }
		isBetterExample := found == noEntry || (isPrivate(e) && !isPrivate(l.entries[found]))
		if changes && !applied && isBetterExample {
			found = int32(i)
		}
	}

	if found == noEntry {
		return nil
	}

	return fatalf("the source's storage ignores the pod's fsGroup, but the destination may apply it: %s has mode %04o, and would "+
		"become writable for group %d. Programs such as PostgreSQL then refuse to start. Remove fsGroup from the workload, or add "+
		"--skip-checks=FSGroup if that does no harm", l.pathOf(found), l.entries[found].Mode&0o7777, fsGroup)
}
