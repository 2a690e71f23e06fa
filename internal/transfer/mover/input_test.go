//go:build linux

package mover

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func wire(kind frameKind, payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{byte(kind)}, uint32(len(payload))), payload...)
}

func testEntry(parent int32, name string, kind uint32) entry {
	e := entry{name: name, header: header{Parent: parent, Mode: kind | 0o700, UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}}
	switch kind {
	case unix.S_IFREG:
		e.Size = 3
	case unix.S_IFLNK:
		e.Mode = kind | 0o777
		e.extra = "../outside"
	}
	return e
}

func testLink(name string, to int32) entry { return entry{name: name, header: header{Link: to}} }

// wireListing encodes a top directory, which has index 0, and the entries.
func wireListing(entries ...entry) (out []byte) {
	for _, e := range append([]entry{testEntry(noEntry, ".", unix.S_IFDIR)}, entries...) {
		out = append(out, wire(frameEntry, e.appendTo(nil))...)
	}
	return append(out, wire(frameListed, nil)...)
}

func wireBlock(file int32, index int64, data string) []byte {
	return wire(frameBlock, append(append(position{file, index}.appendTo(nil), 0, 1), data...))
}

func wireSums(positions ...position) []byte {
	var payload []byte
	for _, at := range positions {
		payload = append(at.appendTo(payload), make([]byte, len(checksum{}))...)
	}
	return wire(frameSums, payload)
}

// replay runs one end of a round in the directory volume, with input as everything that the other end sends. It fails
// the test if anything beside that directory changes.
func replay(t *testing.T, role Role, input []byte) error {
	d := newTree(t)
	d.write("outside/f", []byte("abc"))
	d.write("volume/f", noise(1, 2*blockSize))
	d.symlink("../outside", "volume/s")
	snapshot := func() []unix.Stat_t { return []unix.Stat_t{d.stat("."), d.stat("outside"), d.stat("outside/f")} }
	before := snapshot()
	fd, err := unix.Open(d.path("volume"), unix.O_RDONLY, 0)
	must(t, err)
	defer closeReadOnly(fd)

	s := &session{frames: make(chan frame, len(input)), out: bufio.NewWriter(io.Discard)}
	s.ctx, s.cancel = context.WithCancelCause(t.Context())
	defer s.cancel(nil)
	for in, f := bytes.NewReader(input), (frame{}); readFrame(in, &f) == nil; f = (frame{}) {
		s.frames <- f
	}
	close(s.frames)
	list := listing{volumes: []volume{{"volume", fd}}}
	if role == Sender {
		_, err = (&mover{volumes: list.volumes}).send(s, start{Final: true})
	} else {
		_, err = receiveRound(s, &target{list: list, cache: &sumCache{files: map[fileID]*fileSums{}}})
	}
	if !slices.Equal(before, snapshot()) {
		t.Error("something outside the volume has changed")
	}
	return err
}

func validInputOfReceiver() []byte {
	file := testEntry(1, "f", unix.S_IFREG)
	file.extra = string(appendXattr(nil, "user.a", []byte("b")))
	return slices.Concat(
		wireListing(testEntry(0, "d", unix.S_IFDIR), file, testEntry(0, "f", unix.S_IFREG), testLink("l", 2),
			testEntry(0, "p", unix.S_IFIFO), testEntry(0, "s", unix.S_IFLNK)),
		wireBlock(2, 0, "abc"), wireBlock(3, 0, "def"), wire(frameEnd, nil))
}

func invalidInputsOfReceiver() map[string][]byte {
	file := testEntry(0, "f", unix.S_IFREG)
	symlink := testEntry(0, "s", unix.S_IFLNK)
	with := func(change func(*entry)) []byte {
		e := file
		change(&e)
		return wireListing(e)
	}

	return map[string][]byte{
		"no top directory":             wire(frameListed, nil),
		"a second volume":              wireListing(testEntry(noEntry, ".", unix.S_IFDIR)),
		"a truncated entry":            wire(frameEntry, []byte("abc")),
		"the name ..":                  wireListing(testEntry(0, "..", unix.S_IFDIR)),
		"the name .":                   wireListing(testEntry(0, ".", unix.S_IFDIR)),
		"a name with a slash":          with(func(e *entry) { e.name = "s/f" }),
		"an empty name":                with(func(e *entry) { e.name = "" }),
		"a name twice":                 wireListing(symlink, testEntry(0, "s", unix.S_IFDIR)),
		"a file below a symlink":       wireListing(symlink, testEntry(1, "f", unix.S_IFREG)),
		"a parent that does not exist": with(func(e *entry) { e.Parent = 7 }),
		"a device":                     wireListing(testEntry(0, "c", unix.S_IFCHR)),
		"a negative size":              with(func(e *entry) { e.Size = -1 }),
		"a time that means now":        with(func(e *entry) { e.Nanoseconds = unix.UTIME_NOW }),
		"a trusted attribute":          with(func(e *entry) { e.extra = string(appendXattr(nil, "trusted.a", nil)) }),
		"a truncated attribute":        with(func(e *entry) { e.extra = "user.a\x00\xff\xff\xff\xff" }),
		"a link to a later entry":      wireListing(testLink("a", 2), file),
		"a link to a negative index":   wireListing(testLink("a", -1)),
		"a link to a directory":        wireListing(testEntry(0, "d", unix.S_IFDIR), testLink("l", 1)),
		"a block for a symlink":        append(wireListing(symlink), wireBlock(1, 0, "abc")...),
		"a block for no entry":         append(wireListing(file), wireBlock(2, 0, "abc")...),
		"a block beyond the end":       append(wireListing(file), wireBlock(1, 1, "abc")...),
		"a block at a negative index":  append(wireListing(file), wireBlock(1, -1, "abc")...),
		"a block that is too long":     append(wireListing(file), wireBlock(1, 0, "abcd")...),
		"a block twice":                slices.Concat(wireListing(file), wireBlock(1, 0, "abc"), wireBlock(1, 0, "abc")),
		"an unknown frame":             append(wireListing(file), wire(99, nil)...),
	}
}

func validInputOfSender() []byte {
	return slices.Concat(wire(frameReady, nil), wireSums(position{1, 0}, position{1, 1}), wireSums())
}

func invalidInputsOfSender() map[string][]byte {
	out := map[string][]byte{
		"a truncated sum":        wire(frameSums, []byte("abc")),
		"a sum for no entry":     wireSums(position{9, 0}),
		"a sum for a symlink":    wireSums(position{2, 0}),
		"a sum beyond the end":   wireSums(position{1, 2}),
		"sums out of order":      wireSums(position{1, 1}, position{1, 0}),
		"a block for the sender": wireBlock(1, 0, "abc"),
	}

	for name, input := range out {
		out[name] = append(wire(frameReady, nil), input...)
	}
	return out
}

func TestInput_IsRejectedIfInvalid(t *testing.T) {
	must(t, replay(t, Receiver, validInputOfReceiver()), replay(t, Sender, validInputOfSender()))
	for role, inputs := range map[Role]map[string][]byte{Receiver: invalidInputsOfReceiver(), Sender: invalidInputsOfSender()} {
		for name, input := range inputs {
			t.Run(name, func(t *testing.T) {
				if err := replay(t, role, input); !errors.Is(err, errProtocol) {
					t.Errorf("error = %v, want %v", err, errProtocol)
				}
			})
		}
	}

	if err := readFrame(bytes.NewReader(wire(frameBlock, make([]byte, maxFrameBytes+1))), &frame{}); !errors.Is(err, errProtocol) {
		t.Errorf("a frame that is too long: error = %v", err)
	}
}

func TestFailure_HasNoControlCharacters(t *testing.T) {
	err := parseFailure(frame{frameFailure, encode(failure{Message: "a\x1b[2Jb\nc\u009bd"})})
	if got, want := err.Error(), "a [2Jb c d"; got != want {
		t.Errorf("error = %q, want %q", got, want)
	}
}

func TestListing_RefusesWhatExceedsALimit(t *testing.T) {
	for name, row := range map[string]struct {
		next func(i int32) entry
		want string
	}{
		"files": {func(i int32) entry { return entry{name: fmt.Sprint(1e8 + i), header: header{Mode: unix.S_IFREG}} }, "2000000 files"},
		"depth": {func(i int32) entry { return testEntry(i, "d", unix.S_IFDIR) }, "512 nested directories"},
		"text": {func(i int32) entry {
			return entry{name: fmt.Sprint(1e8+i, strings.Repeat("n", 4000)), header: header{Mode: unix.S_IFREG}}
		}, "256 MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			l := &listing{volumes: []volume{{path: "/v"}}}
			err := l.add(testEntry(noEntry, ".", unix.S_IFDIR))
			for i := int32(0); err == nil && i <= maxFiles; i++ {
				err = l.add(row.next(i))
			}
			expectError(t, err, true, row.want)
		})
	}

	t.Run("data", func(t *testing.T) {
		d := newTree(t)
		d.write("f", noise(1, blockSize+1))
		s := &source{blocks: maxBytes/blockSize - 1}
		n := &node{dir: unix.AT_FDCWD, name: d.path("f"), stat: d.stat("f")}
		expectError(t, s.inspect(n, &entry{header: header{Size: blockSize + 1}}), true, "2 TiB")
	})
}

func FuzzReceiver(f *testing.F) {
	f.Add(validInputOfReceiver())
	for _, input := range invalidInputsOfReceiver() {
		f.Add(input)
	}
	f.Fuzz(func(t *testing.T, input []byte) { _ = replay(t, Receiver, input) })
}

func FuzzSender(f *testing.F) {
	f.Add(validInputOfSender())
	for _, input := range invalidInputsOfSender() {
		f.Add(input)
	}
	f.Fuzz(func(t *testing.T, input []byte) { _ = replay(t, Sender, input) })
}

func FuzzFrames(f *testing.F) {
	f.Add(validInputOfReceiver())
	f.Add(wire(frameHeartbeat, encode(heartbeat{Progress: progress{Total: 5, Copied: 9, Sent: -1}})))
	f.Add(wire(frameFailure, encode(failure{"text", true})))
	f.Fuzz(func(t *testing.T, input []byte) {
		h := &home{session: &session{config: Config{Home: true, Role: Receiver}}}
		l := &listing{volumes: make([]volume, 2)}
		for in, f := bytes.NewReader(input), (frame{}); readFrame(in, &f) == nil; {
			_ = h.session.onHeartbeat(f)
			if r := h.currentStatus().Current; r.SentBytes < 0 || r.CopiedBytes < 0 || r.TotalBytes < 0 {
				t.Errorf("round = %+v", r)
			}
			if text := parseFailure(f).Error(); len(text) > maxMessageBytes {
				t.Errorf("an error of %d bytes", len(text))
			}

			if e, err := parseEntry(f.payload); err == nil && l.add(e) == nil {
				l.pathOf(int32(len(l.entries) - 1))
				if !bytes.Equal(e.appendTo(nil), f.payload) {
					t.Errorf("%+v has two encodings", e)
				}
			}
		}
	})
}

func FuzzControl(f *testing.F) {
	for _, body := range []string{`{"peerAddress":"[::1]:1","bandwidthLimit":-1}`, `{"peerAddress":"name:1"}`, `"nonce"`, `""`} {
		f.Add(body)
	}

	f.Fuzz(func(t *testing.T, body string) {
		h := &home{interrupt: func(error) {}}
		for _, path := range []string{settingsPath, finalRoundPath} {
			response := httptest.NewRecorder()
			h.controlHandler().ServeHTTP(response, httptest.NewRequest(http.MethodPut, path, strings.NewReader(body)))
			if path == finalRoundPath && (response.Code == http.StatusOK) != (h.status.Current.Nonce != "") {
				t.Errorf("status %d with nonce %q", response.Code, h.status.Current.Nonce)
			}
		}
	})
}
