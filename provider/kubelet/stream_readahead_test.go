package kubelet

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
)

func TestReadAhead_KeepsBytesInOrder(t *testing.T) {
	want := make([]byte, 3*maxReadAhead+17)
	random := rand.NewChaCha8([32]byte{1})
	_, _ = random.Read(want)
	for name, body := range map[string]io.Reader{
		"whole": bytes.NewReader(want), "halves": iotest.HalfReader(bytes.NewReader(want)),
		"end with data": iotest.DataErrReader(bytes.NewReader(want)),
	} {
		t.Run(name, func(t *testing.T) {
			a := newReadAheadReader(io.NopCloser(body))
			got, err := io.ReadAll(iotest.OneByteReader(io.LimitReader(a, 100)))
			if err != nil {
				t.Fatal(err)
			}

			rest, err := io.ReadAll(a)
			got = append(got, rest...)
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("%v, %d bytes, want %d and the same", err, len(got), len(want))
			}
			if err := a.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestReadAhead_ReturnsDataBeforeError(t *testing.T) {
	broken := errors.New("broken")
	a := newReadAheadReader(io.NopCloser(io.MultiReader(bytes.NewReader([]byte("half")), iotest.ErrReader(broken))))
	got, err := io.ReadAll(a)
	if string(got) != "half" || !errors.Is(err, broken) {
		t.Errorf("%q, %v", got, err)
	}
	_ = a.Close()
}

// Close stops the goroutine whether it is blocked on the body or on a full buffer.
func TestReadAhead_CloseDoesNotBlock(t *testing.T) {
	idle, writer := io.Pipe()
	defer func() { _ = writer.Close() }()
	_ = newReadAheadReader(idle).Close()

	full := newReadAheadReader(io.NopCloser(bytes.NewReader(make([]byte, 4*maxReadAhead))))
	if _, err := full.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	_ = full.Close()
}
