//go:build linux

package mover

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRound_CopiesFilesAndTheirChanges(t *testing.T) {
	kinds := []func(d tree, name string){
		func(d tree, name string) { d.write(name, noise(1, 100_000)) },
		func(d tree, name string) { d.write(name+"/sub/file", []byte("x")) },
		func(d tree, name string) { d.symlink("/etc", name) },
		func(d tree, name string) { d.fifo(name) },
		func(d tree, name string) { d.link("0", name) },
	}

	eachPair := func(visit func(name string, from, to func(tree, string))) {
		for i := range len(kinds) * len(kinds) {
			visit(fmt.Sprint("f", i), kinds[i/len(kinds)], kinds[i%len(kinds)])
		}
	}

	for name, row := range map[string]struct{ create, change func(tree) }{
		"an empty volume": {func(tree) {}, func(d tree) { d.chmod(".", 0o2750) }},
		"sizes around a block": {
			func(d tree) {
				for i, size := range []int{0, 1, pageSize, blockSize - 1, blockSize, blockSize + 1, 3*blockSize + 5} {
					d.write(fmt.Sprint(i), noise(1, size))
				}
			},
			func(d tree) {
				for i, size := range []int64{5, 0, 2 * blockSize, blockSize, blockSize - 1, blockSize, blockSize + 7} {
					must(d.t, os.Truncate(d.path(fmt.Sprint(i)), size))
				}
			},
		},
		"data that becomes zeros or holes": {
			func(d tree) { d.write("f", noise(1, 6*blockSize+10)) },
			func(d tree) {
				d.writeAt("f", blockSize, make([]byte, blockSize+pageSize))
				must(d.t, punch(d.path("f"), 3*blockSize-pageSize, 4*blockSize))
			},
		},
		"symlinks keep their text and are not followed": {
			func(d tree) {
				d.symlink("/etc/passwd", "absolute")
				d.symlink("..//./x/", "odd")
				d.symlink("loop", "loop")
			},
			func(d tree) {
				d.remove("odd")
				d.symlink("/", "odd")
			},
		},
		"hard links are split, joined and lose their first name": {
			func(d tree) {
				d.write("a", noise(1, 9000))
				d.write("c/x", noise(2, 9000))
				d.symlink("a", "s")
				for _, pair := range [][2]string{{"a", "b"}, {"a", "c/y"}, {"c/x", "d"}, {"c/x", "e"}, {"s", "t"}} {
					d.link(pair[0], pair[1])
				}
			},
			func(d tree) {
				d.remove("b")
				d.write("b", noise(1, 9000))
				d.remove("c/x")
				d.link("a", "0")
			},
		},
		"setuid, setgid and sticky bits survive a write": {
			func(d tree) {
				d.write("d/f", []byte("1"))
				d.chmod("d/f", 0o6755)
				d.chmod("d", 0o3775)
			},
			func(d tree) {
				d.writeAt("d/f", 0, []byte("2"))
				d.chmod("d/f", 0o6755)
			},
		},
		"extended attributes": {
			func(d tree) {
				d.write("f", nil)
				d.setXattr("f", "user.a", "\x00\xff")
				d.setXattr("f", "user.empty", "")
				d.setXattr(".", "user.top", "1")
			},
			func(d tree) {
				must(d.t, unix.Removexattr(d.path("f"), "user.a"))
				d.setXattr(".", "user.top", "2")
				d.chmod("f", 0o444)
			},
		},
		"ACLs, without those that a new file inherits": {
			func(d tree) {
				d.write("d/plain", nil)
				d.fifo("d/fifo")
				d.setXattr("d/fifo", "system.posix_acl_access", acl(7))
				d.setXattr("d", "system.posix_acl_default", acl(8))
			},
			func(d tree) {
				d.write("d/inherits", nil)
				d.write("moved", nil)
				must(d.t, os.Rename(d.path("moved"), d.path("d/moved")))
			},
		},
		"times to the nanosecond, also before 1970": {
			func(d tree) {
				d.write("f", nil)
				d.symlink("f", "s")
				d.setTime("s", unix.Timespec{Sec: -5, Nsec: 1})
			},
			func(d tree) {
				d.setTime("s", unix.Timespec{Sec: -5, Nsec: 2})
				d.setTime(".", unix.Timespec{Nsec: 999999999})
			},
		},
		"names that are not UTF-8": {
			func(d tree) {
				d.write("\xff\xfe/a\nb", []byte("1"))
				d.write(strings.Repeat("n", 255), nil)
			},
			func(d tree) {
				d.write("\xff\xfd", nil)
				d.write("\xff\xfe.", nil)
				d.write("\xff\xfe/a\nb", []byte("2"))
			},
		},
		"read-only files and directories": {
			func(d tree) {
				for _, name := range []string{"d", "gone"} {
					d.write(name+"/f", []byte("1"))
					d.write(name+"/old", nil)
					d.chmod(name+"/f", 0o400)
					d.chmod(name, 0o500)
				}
			},
			func(d tree) {
				d.chmod("gone", 0o700)
				d.chmod("d", 0o700)
				d.remove("gone")
				d.remove("d/old")
				d.remove("d/f")
				d.write("d/f", []byte("longer"))
				d.write("d/new", nil)
				d.chmod("d", 0o500)
			},
		},
		"each kind becomes each other kind": {
			func(d tree) {
				d.write("0", []byte("linked"))
				eachPair(func(name string, from, _ func(tree, string)) { from(d, name) })
			},
			func(d tree) {
				eachPair(func(name string, _, to func(tree, string)) {
					d.remove(name)
					to(d, name)
				})
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPipe(t, Sender)
			row.create(p.source)
			p.round()
			if again := p.round(); again.Sent != 0 || again.Copied != again.Total {
				t.Errorf("a round without changes has progress %+v", again)
			}

			expectEqual(t, p.source, p.target)
			row.change(p.source)
			p.final()
			expectEqual(t, p.source, p.target)
		})
	}
}

func TestRound_SendsOnlyChangedBlocks(t *testing.T) {
	inBothDirections(t, func(t *testing.T, role Role) {
		p := newPipe(t, role)
		p.source.write("f", noise(1, 4*mib))
		if got, want := p.round(), (progress{Round: 1, Checked: true, Total: 4 * mib, Copied: 4 * mib, Sent: 4 * mib}); got != want {
			t.Errorf("first round: %+v, want %+v", got, want)
		}

		p.source.writeAt("f", mib+1, []byte("change"))
		p.restartReceiver()
		if got := p.final(); got.Sent != blockSize {
			t.Errorf("sent %d bytes, want one block", got.Sent)
		}
		expectEqual(t, p.source, p.target)
	})
}

// keepCache returns the cache that the receiver uses from now on.
func (p *pipe) keepCache() *sumCache {
	r := &receiver{volumes: p.receiver.volumes, cache: sumCache{files: map[fileID]*fileSums{}}}
	p.receiver.copy = r.receive
	return &r.cache
}

// Invented sums for the holes of a file stand in for a gigabyte of data.
func TestRound_HandlesMoreSumsThanMayBeInFlight(t *testing.T) {
	t.Parallel()
	const blocks = (maxUnackedFrames + 1) * sumsPerFrame
	p := newPipe(t, Sender)
	cache := p.keepCache()
	p.source.writeAt("f", blocks*blockSize, []byte{1})
	p.round()

	for _, f := range cache.files {
		for i := range int64(blocks) {
			cache.set(f, i, &block{pages: 1})
		}
	}

	p.final()
	if cache.blocks != 1 {
		t.Errorf("the target has %d blocks, want 1", cache.blocks)
	}
}

func TestRound_ResumesAfterAnInterruption(t *testing.T) {
	for _, restart := range []bool{false, true} {
		p := newPipe(t, Sender)
		p.source.write("f", noise(1, 16*mib))
		p.at = cut
		p.offset = 12 * mib
		_, err := p.try(false)
		expectError(t, err, false, "connection")
		if restart {
			p.restartReceiver()
		}
		if got := p.final(); got.Sent > 4*mib+(maxQueuedFrames+4)*blockSize {
			t.Errorf("restart %t: sent %d bytes, although most had arrived", restart, got.Sent)
		}
		expectEqual(t, p.source, p.target)
	}
}

// A wrong sum in the cache shows whether the receiver uses the cache or reads the file.
func TestRound_DoesNotReadTheTargetAgain(t *testing.T) {
	p := newPipe(t, Sender)
	cache := p.keepCache()
	p.source.write("f", noise(1, mib))
	p.source.link("f", "g")
	p.source.chmod("f", 0o440)
	p.round()
	p.source.chmod("f", 0o640)
	p.source.writeAt("f", mib, noise(2, 8*mib))

	p.at = cut
	p.offset = 6 * mib
	_, err := p.try(false)
	expectError(t, err, false)

	for _, f := range cache.files {
		if len(cache.files) != 1 || f.known != allBlocks {
			t.Fatalf("%d files in the cache, known up to block %d", len(cache.files), f.known)
		}
		stat := p.target.stat("f")
		if f.stamp != stampOf(&stat) {
			t.Fatal("the interruption has invalidated the sums")
		}
		p.round()
		f.groups[0][3].sum[0]++
	}

	if got := p.final(); got.Sent != blockSize {
		t.Errorf("sent %d bytes, want the block whose cached sum differs", got.Sent)
	}

	p.source.remove("f")
	p.source.remove("g")
	p.round()
	if len(cache.files) != 0 || cache.blocks != 0 {
		t.Errorf("the cache of an empty target has %d files and %d blocks", len(cache.files), cache.blocks)
	}
}

func TestRound_FindsWritesThatKeepSizeAndTime(t *testing.T) {
	p := newPipe(t, Sender)
	p.source.write("written", noise(1, mib))
	p.source.write("mapped", noise(2, mib))
	memory := p.source.mmap("mapped")
	memory[0]++
	p.round()

	written := p.source.stat("written")
	mapped := p.source.stat("mapped")
	p.source.writeAt("written", 5, []byte("new"))
	memory[1]++
	p.source.setTime("written", written.Mtim)
	p.source.setTime("mapped", mapped.Mtim)
	if got := p.final(); got.Sent != 2*blockSize {
		t.Errorf("sent %d bytes, want two blocks", got.Sent)
	}
	expectEqual(t, p.source, p.target)
}

func TestRound_KeepsASparseFileSparse(t *testing.T) {
	p := newPipe(t, Receiver)
	p.source.writeAt("f", 5*pageSize, noise(1, pageSize))
	p.source.writeAt("f", 1<<39, noise(2, mib))
	must(t, os.Truncate(p.source.path("f"), 1<<40))

	expectExtents := func() {
		t.Helper()
		if got, want := p.target.extents("f"), p.source.extents("f"); !slices.Equal(got, want) || p.target.stat("f").Size != 1<<40 {
			t.Errorf("extents = %v, want %v", got, want)
		}
	}

	if got := p.round(); got.Sent != mib+pageSize || got.Total != mib+blockSize {
		t.Errorf("progress = %+v, want only the data", got)
	}

	expectExtents()
	must(t, punch(p.source.path("f"), 1<<39+pageSize, mib/2))
	p.source.writeAt("f", 1<<40-pageSize, noise(3, pageSize))
	p.final()
	expectExtents()
}

// midRound returns a pipe whose next round calls change while it sends the file m, after a and before the z's.
func midRound(t *testing.T, role Role, change func(*pipe)) *pipe {
	p := newPipe(t, role)
	for _, name := range []string{"a", "z1", "z2/f", "z3"} {
		p.source.write(name, noise(1, 2*blockSize))
	}
	p.round()
	p.source.write("m", noise(2, 8*mib))
	p.at = func(net.Conn) { change(p) }
	p.offset = 3 * mib
	return p
}

func TestRound_SkipsFilesThatChangeUnlessItIsFinal(t *testing.T) {
	for name, row := range map[string]struct {
		change func(tree)
		path   string
	}{
		"a file vanishes": {func(d tree) { d.remove("z1") }, "z1"},
		"a directory becomes a symlink": {func(d tree) {
			d.remove("z2")
			d.symlink("/", "z2")
		}, "z2/f"},
		"a file becomes a FIFO": {func(d tree) {
			d.remove("z3")
			d.fifo("z3")
		}, "z3"},
		"a file becomes a directory": {func(d tree) {
			d.remove("z3")
			d.mkdir("z3")
		}, "z3"},
		"the current file shrinks":     {func(d tree) { must(d.t, os.Truncate(d.path("m"), 5)) }, "m"},
		"a file that was read changes": {func(d tree) { d.writeAt("a", 0, []byte("x")) }, "a"},
		"a file appears":               {func(d tree) { d.write("z2/new", nil) }, "z2"},
	} {
		t.Run(name, func(t *testing.T) {
			inBothDirections(t, func(t *testing.T, role Role) {
				p := midRound(t, role, func(p *pipe) { row.change(p.source) })
				p.round()
				p.final()
				expectEqual(t, p.source, p.target)

				p = midRound(t, role, func(p *pipe) { row.change(p.source) })
				_, err := p.try(true)
				expectError(t, err, true, "sender: ", row.path+`" changed during the final round`)
			})
		})
	}
}

func TestFinalRound_FailsOnAWriteToAPageThatWasDirty(t *testing.T) {
	var memory []byte
	p := midRound(t, Sender, func(*pipe) { memory[1]++ })
	var fs unix.Statfs_t
	must(t, unix.Statfs(p.source.root, &fs))
	if fs.Type == unix.TMPFS_MAGIC {
		t.Skip("needs TMPDIR on a disk: tmpfs never cleans a page")
	}

	memory = p.source.mmap("a")
	memory[0]++
	_, err := p.try(true)
	expectError(t, err, true, "changed during the final round")
}

func TestFinalRound_VouchesForTheTarget(t *testing.T) {
	for name, damage := range map[string]func(tree){
		"content": func(d tree) {
			before := d.stat("a")
			d.writeAt("a", 9, []byte("damage"))
			d.setTime("a", before.Mtim)
		},
		"size":           func(d tree) { d.writeAt("a", mib, []byte("x")) },
		"an extra file":  func(d tree) { d.write("z9", nil) },
		"a missing file": func(d tree) { d.remove("z3") },
		"a hard link": func(d tree) {
			d.remove("z1")
			d.link("a", "z1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := midRound(t, Sender, func(p *pipe) { damage(p.target) })
			_, err := p.try(true)
			expectError(t, err, false)
			p.final()
			expectEqual(t, p.source, p.target)

			damage(p.target)
			p.final()
			expectEqual(t, p.source, p.target)
		})
	}
}

func TestRound_ReplacesSymlinksOfTheTargetWithoutFollowingThem(t *testing.T) {
	p := newPipe(t, Sender)
	outside := newTree(t)
	outside.write("f", []byte("outside"))
	before := outside.stat("f")
	p.source.write("d/f", []byte("inside"))
	p.source.write("f", []byte("inside"))
	p.source.symlink(outside.path("f"), "s")
	p.target.symlink(outside.root, "d")
	p.target.symlink(outside.root, "extra")
	p.target.symlink(outside.path("f"), "f")
	p.final()
	expectEqual(t, p.source, p.target)
	if after := outside.stat("f"); after != before {
		t.Error("a file outside the target has changed")
	}
}

func TestRound_RefusesAnFSGroupThatWouldChangeModes(t *testing.T) {
	p := newPipe(t, Sender)
	p.options.FSGroup = new(int64(p.source.stat(".").Gid))
	for name, mode := range map[string]uint32{"a": 0o664, "log": 0o644, "server.key": 0o600} {
		p.source.write(name, nil)
		p.source.chmod(name, mode)
	}

	_, err := p.try(false)
	expectError(t, err, true, `server.key" has mode 0600`, "--skip-checks=FSGroup")
	p.source.chmod(".", 0o2770) // the kubelet applies fsGroup here too
	p.round()
	p.source.chmod(".", 0o777)
	p.source.remove("log")
	p.source.chmod("server.key", 0o660)
	p.round()
}

func TestRound_LeavesOutSockets(t *testing.T) {
	p := newPipe(t, Sender)
	must(t, unix.Mknod(p.source.path("socket"), unix.S_IFSOCK|0o600, 0))
	p.source.write("z", nil)
	p.final()
	if names, _ := filepath.Glob(p.target.path("*")); !slices.Equal(names, []string{p.target.path("z")}) {
		t.Errorf("the target has %v", names)
	}
}

func TestRound_WaitsForAnotherReceiver(t *testing.T) {
	p := newPipe(t, Sender)
	p.round()
	_, err := pipeBetween(t, Sender, p.source, p.target).try(true)
	expectError(t, err, false, "receiver: another process has locked")
}

// mutate makes a random change. Many fail, for example because a parent is not a directory.
func mutate(r *rand.Rand, d tree) {
	pick := func() string {
		name := "."
		for range 1 + r.IntN(3) {
			if info, err := os.Lstat(d.path(name)); err != nil || !info.IsDir() {
				break
			}
			name += "/" + []string{"a", "b", "a.", "\xff"}[r.IntN(4)]
		}
		return d.path(name)
	}

	path := pick()
	offset := r.Int64N(6 * blockSize)
	if r.IntN(16) == 0 {
		offset += (groupBlocks - 3) * blockSize
	}

	info, err := os.Lstat(path)
	isFile := err == nil && info.Mode().IsRegular()
	isDir := err == nil && info.IsDir()
	switch op := r.IntN(15); {
	case op < 4 && (isFile || err != nil):
		data := noise(r.Uint64(), r.IntN(3*blockSize))
		clear(data[:r.IntN(2)*r.IntN(len(data)+1)])
		if f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644); err == nil {
			_, _ = f.WriteAt(data, offset)
			_ = f.Close()
		}
	case op == 4 && isFile:
		_ = os.Truncate(path, offset)
	case op == 5 && isFile:
		_ = punch(path, offset, 1+r.Int64N(3*blockSize))
	case op == 6 || op == 7:
		_ = os.Mkdir(path, 0o755)
	case op == 8:
		_ = os.RemoveAll(path)
	case op == 9:
		_ = os.Rename(path, pick())
	case op == 10:
		_ = os.Link(path, pick())
	case op == 11 && r.IntN(2) == 0:
		_ = os.Symlink(fmt.Sprint("nowhere", offset), path)
	case op == 11:
		_ = unix.Mkfifo(path, 0o600)
	case op == 12 && (isFile || isDir):
		_ = unix.Chmod(path, 0o500|r.Uint32N(0o10000))
	case op == 13:
		_ = unix.Lsetxattr(path, fmt.Sprint("user.", r.IntN(2)), noise(r.Uint64(), r.IntN(40)), 0)
	case op == 14:
		name := []string{"system.posix_acl_access", "system.posix_acl_default"}[r.IntN(2)]
		_ = unix.Lsetxattr(path, name, []byte(acl(r.Uint32N(3))), 0)
	}
}

// The seeds are a fuzz corpus, so that make fuzz tries more of them.
func FuzzRounds_EndWithEqualTrees(f *testing.F) {
	for seed := range uint64(12) {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		p := newPipe(t, []Role{Sender, Receiver}[r.IntN(2)])
		change := func(d tree) {
			for range r.IntN(60) {
				mutate(r, d)
			}
		}

		change(p.target) // a retained disk
		for range 6 {
			change(p.source)
			event := r.IntN(4)
			p.offset = r.IntN(1 << r.IntN(20))
			p.at = cut
			if event == 0 {
				p.at = func(net.Conn) { change(p.source) }
			}
			if _, err := p.try(event == 1); isFatal(err) || (err != nil && event == 0) {
				t.Fatal(err)
			}
			if r.IntN(3) == 0 {
				p.restartReceiver()
			}
		}

		change(p.source)
		p.final()
		expectEqual(t, p.source, p.target)
	})
}
