// Package records detects lost writes. A Writer in a pod appends numbered records to a file in its volume, and
// acknowledges each after fsync. A Ledger outside the cluster requests the records and remembers the acknowledgements.
package records

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// A record is a line with its number and a random token, so that a record with the same number from another copy of
// the volume differs.
const (
	tokenLength  = 26
	recordLength = 10 + 1 + tokenLength + 1
)

func formatRecord(number int, token string) string { return fmt.Sprintf("%010d %s\n", number, token) }

// Writer appends records to a file. It is safe for concurrent use.
type Writer struct {
	file *os.File

	mu    sync.Mutex
	count int // guarded by mu
}

// Open opens or creates the file. Like a database, it waits until no other Writer on the node has it open.
func Open(name string) (*Writer, error) {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return nil, err
	}
	w := &Writer{file: file}
	if err := w.lockAndCount(); err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", name, err), file.Close())
	}
	return w, nil
}

// lockAndCount locks the file and counts its records. The next record overwrites an incomplete one.
func (w *Writer) lockAndCount() error {
	if err := syscall.Flock(int(w.file.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}

	info, err := w.file.Stat()
	if err != nil {
		return err
	}

	w.count = int(info.Size() / recordLength)
	dir, err := os.Open(filepath.Dir(w.file.Name()))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Close closes the file.
func (w *Writer) Close() error { return w.file.Close() }

// Handler serves POST /ID, which appends a record with the token in the body and responds with its number, and GET
// /healthz. The ID keeps a Writer from answering for another whose pod had the same IP.
func (w *Writer) Handler(id string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /"+id, func(response http.ResponseWriter, request *http.Request) {
		token, err := io.ReadAll(io.LimitReader(request.Body, tokenLength+1))
		if err != nil || len(token) != tokenLength {
			http.Error(response, fmt.Sprintf("the body must have %d bytes", tokenLength), http.StatusBadRequest)
			return
		}

		number, err := w.append(string(token))
		if err != nil {
			http.Error(response, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(response, number)
	})
	return mux
}

func (w *Writer) append(token string) (number int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, err := w.file.WriteAt([]byte(formatRecord(w.count+1, token)), int64(w.count)*recordLength); err != nil {
		return 0, err
	}
	if err := w.file.Sync(); err != nil {
		return 0, err
	}
	w.count++
	return w.count, nil
}
