//go:build linux

package mover

import (
	"context"
	"encoding/binary"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

const mib = 1 << 20

func must(t testing.TB, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// tree is a directory that a test changes.
type tree struct {
	t    testing.TB
	root string
}

func newTree(t testing.TB) tree {
	d := tree{t, t.TempDir()}
	t.Cleanup(func() { // without root, read-only directories cannot be deleted
		_ = filepath.WalkDir(d.root, func(path string, e fs.DirEntry, _ error) error {
			if e != nil && e.IsDir() {
				_ = os.Chmod(path, 0o700)
			}
			return nil
		})
	})
	return d
}

func (d tree) path(name string) string { return d.root + "/" + name }

func (d tree) mkdir(name string) {
	d.t.Helper()
	must(d.t, os.MkdirAll(d.path(name), 0o755))
}

func (d tree) write(name string, data []byte) {
	d.t.Helper()
	d.mkdir(filepath.Dir(name))
	must(d.t, os.WriteFile(d.path(name), data, 0o644))
}

func (d tree) writeAt(name string, offset int64, data []byte) {
	d.t.Helper()
	f, err := os.OpenFile(d.path(name), os.O_WRONLY|os.O_CREATE, 0o644)
	must(d.t, err)
	_, err = f.WriteAt(data, offset)
	must(d.t, err, f.Close())
}

func punch(path string, offset, length int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}

func (d tree) remove(name string) {
	d.t.Helper()
	must(d.t, os.RemoveAll(d.path(name)))
}
func (d tree) link(old, name string) {
	d.t.Helper()
	must(d.t, os.Link(d.path(old), d.path(name)))
}
func (d tree) symlink(text, name string) {
	d.t.Helper()
	must(d.t, os.Symlink(text, d.path(name)))
}
func (d tree) fifo(name string) {
	d.t.Helper()
	must(d.t, unix.Mkfifo(d.path(name), 0o640))
}
func (d tree) chmod(name string, m uint32) {
	d.t.Helper()
	must(d.t, unix.Chmod(d.path(name), m))
}

func (d tree) setXattr(name, key, value string) {
	d.t.Helper()
	must(d.t, unix.Lsetxattr(d.path(name), key, []byte(value), 0))
}

func (d tree) stat(name string) (stat unix.Stat_t) {
	d.t.Helper()
	must(d.t, unix.Lstat(d.path(name), &stat))
	return stat
}

func (d tree) setTime(name string, modified unix.Timespec) {
	d.t.Helper()
	times := []unix.Timespec{modified, modified}
	must(d.t, unix.UtimesNanoAt(unix.AT_FDCWD, d.path(name), times, unix.AT_SYMLINK_NOFOLLOW))
}

// mmap maps the first bytes of a file for writing.
func (d tree) mmap(name string) []byte {
	f, err := os.OpenFile(d.path(name), os.O_RDWR, 0)
	must(d.t, err)
	memory, err := unix.Mmap(int(f.Fd()), 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(d.t, err, f.Close())
	d.t.Cleanup(func() { _ = unix.Munmap(memory) })
	return memory
}

func (d tree) extents(name string) (out [][2]int64) {
	f, err := os.Open(d.path(name))
	must(d.t, err)
	must(d.t, eachExtent(int(f.Fd()), 0, d.stat(name).Size, func(start, end int64) error {
		out = append(out, [2]int64{start, end})
		return nil
	}), f.Close())
	return out
}

func noise(seed uint64, size int) []byte {
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)
	out := make([]byte, size)
	_, _ = rand.NewChaCha8(key).Read(out)
	return out
}

// acl returns a POSIX ACL that gives a user read access, as the kernel encodes it.
func acl(uid uint32) string {
	out := binary.LittleEndian.AppendUint32(nil, 2)
	const none = ^uint32(0)
	for _, e := range [][3]uint32{{0x01, 7, none}, {0x02, 4, uid}, {0x04, 5, none}, {0x10, 5, none}, {0x20, 0, none}} {
		out = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(out, e[0]|e[1]<<16), e[2])
	}
	return string(out)
}

// differences returns what rsync would change in target.
func differences(t testing.TB, source, target tree, flags ...string) string {
	t.Helper()
	if _, err := exec.LookPath("rsync"); err != nil {
		t.Skip("needs rsync")
	}
	args := append([]string{"-naHAXci", "--delete", "--numeric-ids", "--modify-window=-1"}, flags...)
	out, err := exec.Command("rsync", append(args, source.root+"/", target.root+"/")...).CombinedOutput()
	if err != nil {
		t.Fatalf("rsync: %v\n%s", err, out)
	}
	return string(out)
}

// expectEqual asks in both directions, because rsync overlooks hard links that only the destination has.
func expectEqual(t testing.TB, source, target tree, flags ...string) {
	t.Helper()
	if out := differences(t, source, target, flags...) + differences(t, target, source, flags...); out != "" {
		t.Fatalf("rsync finds differences:\n%s", out)
	}
}

func expectError(t testing.TB, err error, fatal bool, parts ...string) {
	t.Helper()
	if err == nil || isFatal(err) != fatal {
		t.Fatalf("error = %v (fatal: %t), want one with fatal: %t", err, isFatal(err), fatal)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Fatalf("error = %v, want it to contain %q", err, part)
		}
	}
}

func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for !condition() {
		if !wait(ctx, 5*time.Millisecond) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func newTestMover(t testing.TB, config Config, keys Keys) *mover {
	m, err := newMover(config, keys, zap.NewNop())
	must(t, err)
	m.timing.heartbeat = 20 * time.Millisecond
	m.timing.retry = 10 * time.Millisecond
	m.timing.minPause = 10 * time.Millisecond
	return m
}

// pipe runs single rounds over an unbuffered connection, so that a test can act at a given point of one.
type pipe struct {
	t                testing.TB
	source, target   tree
	sender, receiver *mover
	// at, if set, is called once in the next round, when the sender has written offset bytes.
	at     func(net.Conn)
	offset int
	// options are those of each round, and digest is that of the last final one.
	options start
	digest  string
}

func newPipe(t testing.TB, homeRole Role) *pipe {
	return pipeBetween(t, homeRole, newTree(t), newTree(t))
}

func pipeBetween(t testing.TB, homeRole Role, source, target tree) *pipe {
	p := &pipe{t: t, source: source, target: target}
	keys, _, _ := NewKeys()
	p.sender = newTestMover(t, Config{Role: Sender, Home: homeRole == Sender, Volumes: []string{source.root}}, keys)
	p.receiver = newTestMover(t, Config{Role: Receiver, Home: homeRole == Receiver, Volumes: []string{target.root}}, keys)
	t.Cleanup(func() {
		p.sender.close()
		p.receiver.close()
	})
	return p
}

func (p *pipe) restartReceiver() {
	p.receiver.close()
	p.receiver = newTestMover(p.t, p.receiver.config, p.receiver.keys)
}

type hookedConn struct {
	net.Conn
	at   func(net.Conn)
	left int
}

func (c *hookedConn) Write(data []byte) (int, error) {
	c.left -= len(data)
	if c.left < 0 && c.at != nil {
		c.at(c.Conn)
		c.at = nil
	}
	return c.Conn.Write(data)
}

func cut(conn net.Conn) { _ = conn.Close() }

// try runs a round in a new session. A final one that has no error is verified.
func (p *pipe) try(final bool) (progress, error) {
	a, b := net.Pipe()
	home := p.sender
	remote := p.receiver
	homeSession := home.openSession(p.t.Context(), &hookedConn{a, p.at, p.offset})
	remoteSession := remote.openSession(p.t.Context(), b)
	p.at = nil
	if remote.config.Home {
		home, remote, homeSession, remoteSession = remote, home, remoteSession, homeSession
	}

	var follower sync.WaitGroup
	follower.Go(func() {
		defer remoteSession.close()
		remote.follow(remoteSession)
	})
	defer follower.Wait()
	defer homeSession.close()

	if err := homeSession.greet(); err != nil {
		return progress{}, err
	}

	p.options.Round = 1
	p.options.Final = final
	source, target, err := home.leadRound(homeSession, p.options)
	p.digest = source
	if verified := (Round{Nonce: "n", SourceDigest: source, TargetDigest: target}).IsVerified("n"); verified != (final && err == nil) {
		p.t.Errorf("digests = %q and %q after a round with final: %t and error: %v", source, target, final, err)
	}
	return homeSession.currentProgress(), err
}

func (p *pipe) round() progress {
	p.t.Helper()
	result, err := p.try(false)
	must(p.t, err)
	return result
}

func (p *pipe) final() progress {
	p.t.Helper()
	result, err := p.try(true)
	must(p.t, err)
	return result
}

func inBothDirections(t *testing.T, test func(*testing.T, Role)) {
	for _, role := range []Role{Sender, Receiver} {
		t.Run("home is the "+string(role), func(t *testing.T) {
			t.Parallel()
			test(t, role)
		})
	}
}
