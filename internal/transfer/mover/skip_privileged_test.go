//go:build linux && privileged

package mover

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func xfs(t *testing.T) tree {
	image := reachableTree(t).path("image")
	command(t, "mkfs.xfs", "-q", "-dfile,size=320m,name="+image)
	return mounted(t, "-oloop", image)
}

// skippingPipe is a pipe that skips unchanged files, and whose sender has a clock that only elapse advances.
type skippingPipe struct {
	*pipe
	elapsed atomic.Int64
}

func newSkippingPipe(t *testing.T, source tree) *skippingPipe {
	p := &skippingPipe{pipe: pipeBetween(t, Sender, source, newTree(t))}
	p.options.SkipUnchanged = true
	p.sender.timing.now = func() time.Time { return time.Unix(1e9, p.elapsed.Load()) }
	return p
}

// elapse lets the time pass for which a file must be unchanged. The kernel's timestamps advance too.
func (p *skippingPipe) elapse() {
	<-time.After(12 * time.Millisecond)
	p.elapsed.Add(int64(p.sender.timing.settle))
}

func (p *skippingPipe) settle() {
	p.round()
	p.elapse()
	p.round()
}

func (p *skippingPipe) audit() string {
	digest, err := Audit(p.t.Context(), Config{Volumes: []string{p.source.root}})
	must(p.t, err)
	return digest
}

// writeDirect submits an asynchronous O_DIRECT write of one page, and waits for it.
func writeDirect(path string, aio uintptr, offset int64, page []byte) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)

	const pwrite = 1
	iocb := &struct { // little-endian
		data, key            uint64
		opcode, priority     uint16
		fd                   uint32
		buffer, size, offset uint64
		_                    [2]uint64
	}{opcode: pwrite, fd: uint32(fd), buffer: uint64(uintptr(unsafe.Pointer(&page[0]))), size: pageSize, offset: uint64(offset)}
	defer runtime.KeepAlive(iocb)

	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, aio, 1, uintptr(unsafe.Pointer(&iocb))); errno != 0 {
		return errno
	}

	var event [4]int64
	for {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, aio, 1, 1, uintptr(unsafe.Pointer(&event)), 0, 0)
		switch {
		case errno == unix.EINTR:
		case n == 1 && event[2] == pageSize:
			return nil
		default:
			return fmt.Errorf("direct write: result %d: %w", event[2], errno)
		}
	}
}

// racingWriter changes files in every way that leaves little trace in their metadata.
type racingWriter struct {
	tree
	random *rand.Rand
	aio    uintptr
	page   []byte   // aligned
	maps   [][]byte // of the first page of each of the first files, for the whole test
}

const (
	racedFiles  = 16
	mappedFiles = 4
)

func newRacingWriter(t *testing.T, d tree, seed uint64) *racingWriter {
	w := &racingWriter{tree: d, random: rand.New(rand.NewPCG(seed, 0))}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&w.aio)), 0); errno != 0 {
		t.Fatal(errno)
	}

	var err error
	w.page, err = unix.Mmap(-1, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	must(t, err)
	t.Cleanup(func() {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, w.aio, 0, 0)
		_ = unix.Munmap(w.page)
	})

	for i := range racedFiles {
		d.write(fmt.Sprint("d/", i), noise(uint64(i), 2*blockSize))
		if i < mappedFiles {
			w.maps = append(w.maps, d.mmap(fmt.Sprint("d/", i)))
		}
	}
	return w
}

func (w *racingWriter) change() error {
	unmapped := func() string { return w.path(fmt.Sprint("d/", mappedFiles+w.random.IntN(racedFiles-mappedFiles))) }
	path := unmapped()
	offset := w.random.Int64N(2*blockSize/pageSize) * pageSize
	copy(w.page, noise(w.random.Uint64(), pageSize))
	var stat unix.Stat_t

	err := unix.Stat(path, &stat)
	if err != nil {
		return err
	}

	switch w.random.IntN(7) {
	case 0:
		var f *os.File
		if f, err = os.OpenFile(path, os.O_WRONLY, 0); err == nil {
			_, err = f.WriteAt(w.page, offset)
			_ = f.Close()
		}
	case 1:
		err = writeDirect(path, w.aio, offset, w.page)
	case 2:
		return unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, unmapped(), unix.RENAME_EXCHANGE)
	case 3:
		if err = unix.Truncate(path, offset); err == nil {
			err = unix.Truncate(path, stat.Size)
		}
	default:
		w.maps[w.random.IntN(mappedFiles)][w.random.IntN(pageSize)]++
		return nil
	}
	if err == nil && w.random.IntN(2) == 0 {
		err = unix.UtimesNano(path, []unix.Timespec{stat.Atim, stat.Mtim})
	}

	return err
}

func TestSkip_MissesNoWrite(t *testing.T) {
	for name, mount := range map[string]func(*testing.T) tree{"ext4": func(t *testing.T) tree { return ext4(t) }, "xfs": xfs} {
		t.Run(name, func(t *testing.T) {
			p := newSkippingPipe(t, mount(t))
			w := newRacingWriter(t, p.source, 1)
			skipped := int64(0)
			for range 40 {
				done := make(chan error, 1)
				go func() {
					var err error
					for i := 0; i < 8 && err == nil; i++ {
						err = w.change()
						if w.random.IntN(2) == 0 {
							p.elapse()
						}
					}
					done <- err
				}()

				for len(done) == 0 {
					p.round()
				}

				must(t, <-done)
				skipped += p.final().Skips.Bytes
				expectEqual(t, p.source, p.target)
				if p.audit() != p.digest {
					t.Fatal("the audit has another digest")
				}
			}

			if skipped == 0 {
				t.Error("no final round has skipped a file")
			}
		})
	}
}

// A store into a dirty page leaves the stat unchanged. Only the order of scan, sync and read reveals it.
func TestSkip_SeesAStoreIntoAPageThatWasDirty(t *testing.T) {
	p := newSkippingPipe(t, ext4(t))
	p.source.write("f", noise(1, mib))
	memory := p.source.mmap("f")
	p.at = func(net.Conn) { memory[0]++ } // after the first sync

	for range 4 {
		p.round()
		memory[1]++
		p.elapse()
	}

	p.final()
	expectEqual(t, p.source, p.target)
}

func TestSkip_ReadsOnlyWhatTheTargetLacks(t *testing.T) {
	p := newSkippingPipe(t, ext4(t))
	p.source.write("cold", noise(1, 20*mib))
	p.source.writeAt("sparse", 100*mib, noise(2, blockSize))
	p.source.write("hot", noise(3, mib))
	if got := p.round().Skips; !got.Settling || got.Unsupported {
		t.Errorf("the first round has %+v", got)
	}

	p.source.writeAt("hot", 0, []byte("x"))
	p.settle()
	if got := p.final().Skips; got.Bytes != 21*mib+blockSize || got.ChangedBytes != mib || got.Settling || got.BytesPerSecond == 0 {
		t.Errorf("the final round has %+v", got)
	}

	p.target.writeAt("cold", 17*mib, []byte("damage"))
	p.target.writeAt("sparse", 0, []byte("damage"))
	if got := p.final(); got.Sent != 4*mib {
		t.Errorf("sent %d bytes, want the damaged group", got.Sent)
	}
	expectEqual(t, p.source, p.target)
}

func TestSkip_ReadsOtherFileSystemsInFull(t *testing.T) {
	p := newSkippingPipe(t, mounted(t, "-ttmpfs", "tmpfs"))
	p.source.write("f", noise(1, mib))
	p.settle()
	if got := p.final().Skips; got.Bytes != 0 || !got.Unsupported || got.Settling {
		t.Errorf("the final round has %+v", got)
	}
}

func TestAudit_FindsAMissedWrite(t *testing.T) {
	p := newSkippingPipe(t, ext4(t))
	p.source.write("f", noise(1, mib))
	p.settle()
	before := p.source.stat("f")
	p.source.writeAt("f", 0, []byte("missed"))
	p.source.setTime("f", before.Mtim)

	after := p.source.stat("f")
	for _, f := range p.sender.tracker.files { // as if the kernel had not changed the ctime
		f.stat.ctime = after.Ctim.Nano()
	}

	p.final()
	if differences(t, p.source, p.target) == "" {
		t.Fatal("the write was not missed")
	}
	if p.audit() == p.digest {
		t.Error("the audit passes")
	}
}
