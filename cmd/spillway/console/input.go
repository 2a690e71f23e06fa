package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/term"
)

// Input describes a text that a command reads from a file or stdin.
type Input struct {
	Name    string // what the text is, for example "invitation"
	Path    string // "-" means stdin
	MaxSize int    // in bytes; ReadInput returns one more if the text is longer
	// IsComplete reports whether the lines that were pasted into a terminal so far are the whole text.
	IsComplete func([]byte) bool
}

// ReadInput reads a text that may be secret. Its errors do not repeat the path, which may be the text itself.
func ReadInput(ctx context.Context, t Terminal, in Input) ([]byte, error) {
	read := func() ([]byte, error) { return in.readAll(t.In) }
	if file, ok := t.In.(*os.File); ok && in.Path == "-" && term.IsTerminal(int(file.Fd())) {
		// In canonical mode, a terminal echoes the text and truncates long lines.
		if state, err := term.MakeRaw(int(file.Fd())); err == nil {
			defer func() { _ = term.Restore(int(file.Fd()), state) }()
		}
		fmt.Fprintf(t.Err, "Paste the %s, which is not shown, and press Enter. Ctrl-D ends the input.%s\n", in.Name, trustedControl("\r"))
		read = func() ([]byte, error) { return in.readPasted(bufio.NewReader(file)) }
	}

	type result struct {
		text []byte
		err  error
	}
	results := make(chan result, 1)
	go func() {
		text, err := read()
		results <- result{text, err}
	}()

	var r result
	select {
	case <-ctx.Done(): // Ctrl-C does not interrupt the read
		r.err = ctx.Err()
	case r = <-results:
	}

	var pathErr *fs.PathError
	switch {
	case errors.Is(r.err, context.Canceled):
		return nil, Problemf("", "interrupted while reading the %s", in.Name)
	case errors.As(r.err, &pathErr):
		return nil, Problemf("Give the path of a file with the "+in.Name+", or - for stdin.", "cannot read the %s: %s", in.Name, pathErr.Err)
	case r.err != nil:
		return nil, fmt.Errorf("read the %s: %w", in.Name, r.err)
	}

	return r.text, nil
}

func (in Input) readAll(source io.Reader) ([]byte, error) {
	if in.Path != "-" {
		file, err := os.Open(in.Path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		source = file
	}

	if source == nil {
		return nil, nil
	}
	return io.ReadAll(io.LimitReader(source, int64(in.MaxSize)+1))
}

// readPasted reads from a terminal in raw mode.
func (in Input) readPasted(source io.ByteReader) ([]byte, error) {
	const (
		ctrlC = 3
		ctrlD = 4
	)
	var text []byte
	for len(text) <= in.MaxSize {
		b, err := source.ReadByte()
		switch {
		case errors.Is(err, io.EOF), b == ctrlD, (b == '\r' || b == '\n') && in.IsComplete(text):
			return text, nil
		case err != nil:
			return nil, err
		case b == ctrlC:
			return nil, context.Canceled
		}
		text = append(text, b)
	}

	return text, nil
}
