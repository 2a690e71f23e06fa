//go:build linux && privileged

//suite:needs presubmit cores=0.5 memory=1GiB takes=45s
package mover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

const workloadUser = 1234

// TestMain runs a mover if it has a mover's arguments, so that tests can give it other credentials.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "mover" {
		os.Exit(m.Run())
	}

	var config Config
	config.AddFlags(pflag.CommandLine)
	pflag.Parse()
	keys, keysErr := config.ReadKeys()
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err = errors.Join(keysErr, err); err == nil {
		err = Run(context.Background(), config, keys, listener, zap.NewNop())
	}

	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

func baseline() []int {
	return []int{unix.CAP_CHOWN, unix.CAP_DAC_OVERRIDE, unix.CAP_FOWNER, unix.CAP_FSETID, unix.CAP_SETFCAP}
}

// reachableTree returns a directory that other users can reach.
func reachableTree(t *testing.T) tree {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	d := newTree(t)
	d.chmod("..", 0o755)
	d.chmod(".", 0o755)
	return d
}

func command(t *testing.T, name string, args ...string) {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		t.Skip("needs " + name)
	}
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

func mounted(t *testing.T, args ...string) tree {
	d := reachableTree(t)
	command(t, "mount", append(args, d.root)...)
	t.Cleanup(func() { must(t, unix.Unmount(d.root, unix.MNT_DETACH)) })
	return d
}

// ext4 returns a new file system with about 58 MiB of space.
func ext4(t *testing.T, options ...string) tree {
	image := reachableTree(t).path("image")
	defaults := []string{"-q", "-b4096", "-I256", "-N1024", "-m0", "-Jsize=4"}
	command(t, "mkfs.ext4", slices.Concat(defaults, options, []string{image, "64M"})...)
	return mounted(t, "-oloop", image)
}

func (d tree) chown(name string, id int) {
	d.t.Helper()
	must(d.t, os.Lchown(d.path(name), id, id))
}

// withFSGroup does what the kubelet does to a new volume of a pod with fsGroup.
func (d tree) withFSGroup() tree {
	for _, name := range []string{".", lostAndFound} {
		must(d.t, os.Chown(d.path(name), 0, workloadUser))
		d.chmod(name, 0o2770)
	}
	return d
}

// startProcess runs a mover as root with these capabilities, or without any as the workload's user.
func startProcess(t *testing.T, config Config, keys Keys, capabilities []int) (address string, kill func()) {
	dir := reachableTree(t)
	for name, data := range keys {
		dir.write(name, data)
	}

	config.KeysDir = dir.root
	config.Restricted = capabilities == nil
	listener := listen(t)
	socket, err := listener.(*net.TCPListener).File()
	must(t, err)
	defer func() { must(t, socket.Close(), listener.Close()) }()

	cmd := exec.Command("/proc/self/exe", config.Args()...)
	cmd.ExtraFiles = []*os.File{socket}
	cmd.Stderr = os.Stderr
	if config.Restricted {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: workloadUser, Gid: workloadUser}}
	}

	started := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, because the thread loses capabilities
		for c := range unix.CAP_LAST_CAP + 1 {
			if !slices.Contains(capabilities, c) {
				_ = unix.Prctl(unix.PR_CAPBSET_DROP, uintptr(c), 0, 0, 0) // an older kernel lacks some
			}
		}
		started <- cmd.Start()
	}()

	must(t, <-started)
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return listener.Addr().String(), kill
}

// startProcesses runs the sender at home, on a read-only mount of the source.
func startProcesses(t *testing.T, source, target tree, sender, receiver []int) controller {
	homeKeys, remoteKeys, controllerKeys := NewKeys()
	readOnly := mounted(t, "-obind,ro", source.root)
	home, _ := startProcess(t, Config{Role: Sender, Home: true, Volumes: []string{readOnly.root}}, homeKeys, sender)
	remote, _ := startProcess(t, Config{Role: Receiver, Volumes: []string{target.root}}, remoteKeys, receiver)
	c := newController(t, home, controllerKeys)
	c.configure(Settings{PeerAddress: remote})
	return c
}

// netBindService is a value of security.capability.
const netBindService = "\x01\x00\x00\x02\x00\x04\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

func TestBaseline_KeepsOwnersAndCapabilities(t *testing.T) {
	source := ext4(t)
	target := ext4(t)
	source.write("private/f", noise(1, mib))
	source.write("closed/f", []byte("x"))
	source.write(lostAndFound+"/#12", []byte("x"))
	source.symlink("/", "s")
	source.fifo("fifo")
	source.link("private/f", "link")
	for i, name := range []string{".", "private", "closed", "closed/f", "s", "fifo"} {
		source.chown(name, 1000+i)
	}
	source.chmod("private", 0o3700)
	source.chmod("closed/f", 0)
	source.chmod("closed", 0)
	source.setXattr("closed/f", "user.a", "b")
	source.setXattr("private", "system.posix_acl_default", acl(5))
	privilege := func(owner int) {
		source.chown("private/f", owner)
		source.chmod("private/f", 0o6710)
		source.setXattr("private/f", capabilityXattr, netBindService)
	}
	privilege(70)
	c := startProcesses(t, source, target, baseline(), baseline())
	c.finalRound("first")
	expectEqual(t, source, target)

	// On the target, both a write and a new owner clear the capabilities.
	source.writeAt("private/f", 0, []byte("new"))
	privilege(70)
	c.finalRound("written")
	expectEqual(t, source, target)
	privilege(71)
	c.finalRound("new owner")
	expectEqual(t, source, target)
}

func TestRestricted_CopiesTheFilesOfItsUser(t *testing.T) {
	for name, row := range map[string]struct{ sender, receiver []int }{
		"at both ends": {nil, nil}, "at the sender": {nil, baseline()}, "at the receiver": {baseline(), nil},
	} {
		t.Run(name, func(t *testing.T) {
			source := ext4(t)
			target := ext4(t).withFSGroup()
			source.write("d/f", noise(1, mib))
			source.setXattr("d/f", "user.a", "b")
			source.chown("d", workloadUser)
			source.chown("d/f", workloadUser)
			source.chmod("d/f", 0o4400)
			source.chmod("d", 0o500)

			c := startProcesses(t, source, target, row.sender, row.receiver)
			c.finalRound("a")
			source.writeAt("d/f", mib, []byte("more"))
			source.setXattr("d/f", "user.a", "c")
			source.link("d/f", "d/g")
			c.finalRound("b")
			expectEqual(t, tree{t, source.path("d")}, tree{t, target.path("d")})
			if _, err := os.Stat(target.path(lostAndFound)); err == nil {
				t.Error("the target has kept its own lost+found")
			}
			if row.receiver != nil {
				expectEqual(t, source, target, "--exclude=/"+lostAndFound)
			}
		})
	}
}

func TestChecks_RefuseBeforeAnyDataIsSent(t *testing.T) {
	withoutChown := baseline()[1:]
	for name, row := range map[string]struct {
		source           func(tree)
		target           func(*testing.T) tree
		sender, receiver []int
		want             []string
	}{
		"too little space": {
			source: func(d tree) { d.write("d/large", noise(1, 60*mib)) }, sender: baseline(), receiver: baseline(),
			want: []string{"needs 60.0 MiB", "has room for 5"},
		},
		"too few inodes": {
			source: func(d tree) {
				for i := range 1100 {
					d.write(fmt.Sprint("d/", i), nil)
				}
			},
			sender: baseline(), receiver: baseline(), want: []string{"need 1102 inodes", "has 1014"},
		},
		"a target that forbids chown": {
			source: func(tree) {}, sender: baseline(), receiver: withoutChown, want: []string{`/d"`, "set owner 1234:1234"},
		},
		"a target without extended attributes": {
			source: func(d tree) { d.setXattr("d/f", "user.a", "b") },
			target: func(t *testing.T) tree { return mounted(t, "-tramfs", "none") },
			sender: baseline(), receiver: baseline(), want: []string{`/d/f"`, `"user.a"`, "not supported"},
		},
		"a target without nanoseconds": {
			source: func(d tree) { d.setTime("d", unix.Timespec{Nsec: 1}) },
			target: func(t *testing.T) tree { return ext4(t, "-I128") },
			sender: baseline(), receiver: baseline(), want: []string{"does not keep the exact modification time"},
		},
		"a device file": {
			source: func(d tree) { must(d.t, unix.Mknod(d.path("d/null"), unix.S_IFCHR, int(unix.Mkdev(1, 3)))) },
			sender: baseline(), receiver: baseline(), want: []string{`/d/null" is a device file`},
		},
		"restricted, and a private directory of another user": {
			source: func(d tree) {
				d.write("d/private/f", nil)
				d.chmod("d/private", 0o700)
			},
			receiver: baseline(), want: []string{`/d/private"`, "permission denied"},
		},
		"restricted, and a private file of another user": {
			source: func(d tree) {
				d.write("d/private", []byte("x"))
				d.chmod("d/private", 0o600)
			},
			receiver: baseline(), want: []string{`/d/private"`, "permission denied"},
		},
		"restricted, and a file that it cannot own": {
			source: func(d tree) { d.write("d/root", nil) }, want: []string{`/d/root" belongs to 0:0`},
		},
		"restricted, and a lost+found with files": {
			source: func(d tree) { d.write(lostAndFound+"/#12", nil) }, sender: baseline(), want: []string{`/lost+found" belongs to 0:0`},
		},
		"restricted, and a closed lost+found with a directory": {
			source: func(d tree) {
				d.write(lostAndFound+"/#12/f", nil)
				d.chmod(lostAndFound, 0o700)
			},
			receiver: baseline(), want: []string{`/lost+found"`, "permission denied"},
		},
		"restricted, and a file that it could not read again": {
			source: func(d tree) { d.chmod("d/f", 0o200) }, sender: baseline(), want: []string{`/d/f" has mode 0200`},
		},
		"restricted, and file capabilities": {
			source: func(d tree) { d.setXattr("d/f", capabilityXattr, netBindService) }, want: []string{`/d/f" has file capabilities`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			source := reachableTree(t)
			source.write("d/f", []byte("data"))
			source.chown("d", workloadUser)
			source.chown("d/f", workloadUser)
			row.source(source)
			if row.target == nil {
				row.target = func(t *testing.T) tree { return ext4(t).withFSGroup() }
			}

			c := startProcesses(t, source, row.target(t), row.sender, row.receiver)
			s := c.await("there is a result", func(s *Status) bool { return s.Fatal || s.Checked })
			t.Log(s.Error)
			if s.Checked || s.SentBytes != 0 {
				t.Fatalf("status = %+v", s)
			}
			expectError(t, errors.New(s.Error), false, row.want...)
		})
	}
}

func TestRound_CopiesAMountOfTheSourceButRefusesOneOfTheTarget(t *testing.T) {
	for name, row := range map[string]struct{ inSource, inTarget string }{
		"to write": {"d/mount", "d/mount"}, "to delete": {"other", "d/mount"},
	} {
		t.Run(name, func(t *testing.T) {
			p := pipeBetween(t, Sender, reachableTree(t), reachableTree(t))
			mount := func(d tree, name string) {
				d.mkdir(name)
				must(t, unix.Mount("none", d.path(name), "tmpfs", 0, ""))
				t.Cleanup(func() { must(t, unix.Unmount(d.path(name), unix.MNT_DETACH)) })
			}
			mount(p.source, row.inSource)
			p.source.write(row.inSource+"/f", []byte("data"))
			p.final()
			expectEqual(t, p.source, p.target)

			mount(p.target, row.inTarget)
			p.target.write(row.inTarget+"/foreign", nil)
			_, err := p.try(true)
			expectError(t, err, true, "another file system is mounted")
			p.target.stat(row.inTarget + "/foreign")
		})
	}
}

func TestFullVolume_MovesWhileItsFilesAreReplaced(t *testing.T) {
	const size = 52 * mib // 90 %
	p := pipeBetween(t, Sender, ext4(t), ext4(t))
	p.source.write("z", noise(1, size))
	p.round()

	p.source.remove("z")
	p.source.write("y", noise(2, size))
	p.round()

	must(t, os.Truncate(p.source.path("y"), 1))
	p.source.write("x", noise(3, size))
	p.round()

	// The hole comes after the new data, so the first try runs out of space.
	must(t, punch(p.source.path("x"), 0, size))
	p.source.write("w", noise(4, size))
	_, err := p.try(true)
	expectError(t, err, false, "no space left")
	p.final()
	expectEqual(t, p.source, p.target)
}

func TestFullVolume_IsFatalIfItFillsLater(t *testing.T) {
	t.Run("the source grows", func(t *testing.T) {
		p := pipeBetween(t, Receiver, reachableTree(t), ext4(t))
		p.source.write("a", noise(1, 40*mib))
		p.round()
		p.source.remove("a")
		p.source.write("b", noise(1, 70*mib))
		_, err := p.try(true)
		expectError(t, err, true, "needs 70.0 MiB", "has room for 5")
		p.target.stat("a") // nothing was deleted
	})

	t.Run("the data fits, but not with its extended attributes", func(t *testing.T) {
		p := pipeBetween(t, Sender, reachableTree(t), ext4(t))
		free, _, err := p.receiver.volumes[0].space()
		must(t, err)
		p.source.write("large", noise(1, int(free.bytes)-mib))

		for i := range 900 {
			p.source.write(fmt.Sprint(i), nil)
			p.source.setXattr(fmt.Sprint(i), "user.a", string(noise(uint64(i), 2000)))
		}

		_, err = p.try(false)
		expectError(t, err, false, "no space left")
		_, err = p.try(false)
		expectError(t, err, true, "the target is full", "needs 5", "room for 5")
	})
}

func TestSparseFile_FitsIntoASmallVolume(t *testing.T) {
	p := pipeBetween(t, Sender, reachableTree(t), ext4(t))
	p.source.writeAt("f", 1<<40-mib, noise(1, mib))
	p.final()
	if got, want := p.target.extents("f"), p.source.extents("f"); !slices.Equal(got, want) {
		t.Errorf("extents = %v, want %v", got, want)
	}
}

func TestSparseFile_KeepsUnsyncedWritesToPreallocatedSpace(t *testing.T) {
	image := reachableTree(t).path("image")
	command(t, "mkfs.xfs", "-q", "-dfile,size=300m,name="+image)
	for _, source := range []tree{ext4(t), mounted(t, "-oloop", image)} {
		p := pipeBetween(t, Sender, source, reachableTree(t))
		source.writeAt("f", 16*mib, []byte("end"))
		command(t, "fallocate", "-l4m", source.path("f"))
		p.round()
		source.writeAt("f", mib+5, []byte("written"))
		source.mmap("f")[0]++
		p.final()
		expectEqual(t, source, p.target)
	}
}

func TestFinalRound_IsOnDiskWhenItIsVerified(t *testing.T) {
	images := reachableTree(t)
	command(t, "mkfs.ext4", "-q", "-I256", images.path("disk"), "64M")
	p := pipeBetween(t, Sender, reachableTree(t), mounted(t, "-oloop", images.path("disk")))
	p.source.write("d/f", noise(1, mib))
	p.final()
	command(t, "cp", images.path("disk"), images.path("after-power-loss"))
	expectEqual(t, p.source, mounted(t, "-oloop", images.path("after-power-loss")))
}

func TestFinalRound_FailsIfTheDiskLosesWrites(t *testing.T) {
	images := mounted(t, "-ttmpfs", "-osize=16m", "none") // a thin pool that runs out
	command(t, "mkfs.ext4", "-q", "-I256", images.path("disk"), "64M")
	p := pipeBetween(t, Sender, reachableTree(t), mounted(t, "-oloop", images.path("disk")))
	p.source.write("f", noise(1, 30*mib))
	for range 2 {
		if _, err := p.try(true); err == nil {
			t.Fatal("the round was verified")
		}
	}
}

func TestKilledReceiver_Resumes(t *testing.T) {
	source := reachableTree(t)
	target := ext4(t)
	source.write("f", noise(1, 32*mib))
	homeKeys, remoteKeys, controllerKeys := NewKeys()
	home, _ := startProcess(t, Config{Role: Sender, Home: true, Volumes: []string{source.root}}, homeKeys, baseline())
	c := newController(t, home, controllerKeys)
	receiver := Config{Role: Receiver, Volumes: []string{target.root}}
	remote, kill := startProcess(t, receiver, remoteKeys, baseline())
	c.configure(Settings{PeerAddress: remote, BandwidthLimit: 16 * mib})
	eventually(t, "a part has arrived", func() bool {
		var stat unix.Stat_t
		return unix.Stat(target.path("f"), &stat) == nil && stat.Blocks*512 > 9*mib
	})
	kill()

	remote, _ = startProcess(t, receiver, remoteKeys, baseline())
	c.configure(Settings{PeerAddress: remote, BandwidthLimit: 1})
	if s := c.finalRound("a"); s.Current.SentBytes > 24*mib {
		t.Errorf("the final round sent %d bytes", s.Current.SentBytes)
	}
	expectEqual(t, source, target)
}
