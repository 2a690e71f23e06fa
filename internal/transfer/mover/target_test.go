//go:build linux

package mover

import (
	"io"
	"slices"
	"testing"
)

// overwrite changes the first block of a file. It repeats that until the ctime, which may be coarse, has changed.
func (d tree) overwrite(name string) {
	before := d.stat(name).Ctim
	eventually(d.t, "the ctime changes", func() bool {
		d.writeAt(name, 0, []byte("damage"))
		return d.stat(name).Ctim != before
	})
}

func TestFinalRound_NoticesAForeignWriteBeforeItsOwn(t *testing.T) {
	p := midRound(t, Sender, func(p *pipe) { p.target.overwrite("z1") })
	p.source.writeAt("z1", blockSize, []byte("change"))
	_, err := p.try(true)
	expectError(t, err, false, "digests of source and target differ")
	p.final()
	expectEqual(t, p.source, p.target)
}

func TestTarget_NoticesAForeignWriteBeforeANewLink(t *testing.T) {
	p := newPipe(t, Sender)
	cache := p.keepCache()
	p.source.write("f", noise(1, blockSize))
	p.round()
	p.source.link("f", "g")

	from := &source{list: listing{volumes: p.sender.volumes}}
	to := &target{list: listing{volumes: p.receiver.volumes}, cache: cache}
	must(t, from.scan(t.Context(), func(e *entry) error { return to.list.add(*e) }), to.prune(t.Context()))
	p.target.overwrite("f")
	must(t, to.create(t.Context()))
	p.final()
	expectEqual(t, p.source, p.target)
}

// batches is a directory that returns these names.
type batches [][]string

func (b *batches) Readdirnames(int) ([]string, error) {
	if len(*b) == 0 {
		return nil, io.EOF
	}
	names := (*b)[0]
	*b = (*b)[1:]
	return names, nil
}

func TestSortedNames_HasAReplacedFileOnce(t *testing.T) {
	got, err := sortedNames(&batches{{"b", "a"}, {"c", "b"}})
	if want := []string{"a", "b", "c"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("names = %v, %v; want %v", got, err, want)
	}
}
