//go:build linux

package main

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestRender(t *testing.T) {
	o, err := parseFlags(nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}

	r := newResult(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), o)
	r.Large.Mover = []float64{8, 99, 1}
	r.Large.Rsync = []float64{16, 16, 16}
	r.Large.Downtime = []float64{10, 10, 10}
	r.Small.Mover = []float64{21}
	r.Small.Rsync = []float64{10}
	r.Small.Downtime = []float64{4}
	r.Memory[0].Skipped = "no space"
	r.Memory[1].SenderMiB = 100
	r.Memory[1].ReceiverMiB = 255

	got := strings.Join(strings.Fields(render(r)), " ")
	for _, want := range []string{
		"1024 MiB in 4 files 8.0 s, 128 MiB/s 16.0 s, 64 MiB/s 0.50 × at most 1.00 met",
		"2.10 × at most 2.00 missed",
		"10.0 s under 5 s missed",
		"10239 MiB in 100 files not measured: no space",
		"in 500000 files 100 MiB 255 MiB under 256 MiB met",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, render(r))
		}
	}
}

func TestFirstLoggedRound(t *testing.T) {
	const log = `{"msg":"session ended"}
{"msg":"round finished","round":{"number":1,"duration":2500000000}}
{"msg":"round finished","round":{"number":2,"duration":1}}
`
	if got := firstLoggedRound([]byte(log)); got.Number != 1 || got.Duration != 2500*time.Millisecond {
		t.Errorf("got %+v", got)
	}
}

func TestDataSet_CheckDiskSpace(t *testing.T) {
	if err := (dataSet{Files: 1 << 20, FileBytes: 1 << 30}).checkDiskSpace(t.TempDir()); err == nil {
		t.Error("a pebibyte fits")
	}
}
