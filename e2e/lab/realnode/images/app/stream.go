package main

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"
)

// runStreamCommand runs the subcommands that are defined in this file. known is false for any other name.
func runStreamCommand(name string, args []string) (known bool, err error) {
	switch name {
	case "true":
		return true, nil
	case "copy":
		_, err = io.Copy(os.Stdout, os.Stdin)
	case "sum":
		err = sum(args)
	case "bytes":
		err = writeRandomBytes(argOrDefault(args, 0, "0"), argOrDefault(args, 1, "") == "heard")
	case "fill":
		err = fill(argOrDefault(args, 0, "0"))
	case "say":
		err = say(args)
	case "tty":
		err = tty()
	case "busy":
		err = busy(argOrDefault(args, 0, ""))
	case "touch", "rm":
		err = touchOrRemove(argOrDefault(args, 0, ""), name == "touch")
	case "echo":
		err = echo(argOrDefault(args, 0, ":7"))
	case "ps":
		err = ps()
	default:
		return false, nil
	}

	return true, err
}

// sum prints the length and SHA-256 of the first file, or of stdin if there is none.
func sum(files []string) error {
	in := os.Stdin
	if len(files) > 0 {
		f, err := os.Open(files[0])
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}

	h := sha256.New()
	n, err := io.Copy(h, in)
	fmt.Println(n, hex.EncodeToString(h.Sum(nil)))
	return err
}

// writeRandomBytes writes deterministic pseudo-random bytes to stdout, then their length and SHA-256 to stderr. If
// waitForEOF is set, it then waits until stdin is closed.
func writeRandomBytes(count string, waitForEOF bool) error {
	n, err := strconv.ParseInt(count, 10, 64)
	if err != nil {
		return fmt.Errorf("number of bytes: %w", err)
	}

	h := sha256.New()
	if _, err := io.CopyN(io.MultiWriter(os.Stdout, h), rand.NewChaCha8([32]byte{1}), n); err != nil {
		return err
	}

	fmt.Fprintln(os.Stderr, n, hex.EncodeToString(h.Sum(nil)))
	if waitForEOF {
		_, err = io.Copy(io.Discard, os.Stdin)
	}
	return err
}

// fill prints numbered lines of 100 bytes as fast as the reader consumes them.
func fill(lines string) error {
	n, err := strconv.Atoi(lines)
	if err != nil {
		return fmt.Errorf("number of lines: %w", err)
	}
	out := bufio.NewWriter(os.Stdout)
	for i := range n {
		fmt.Fprintf(out, "%08d %s\n", i, strings.Repeat("x", 90))
	}
	return out.Flush()
}

// say prints its first argument to stdout and its second to stderr, and exits with the third as the code.
func say(args []string) error {
	fmt.Fprintln(os.Stdout, argOrDefault(args, 0, ""))
	fmt.Fprintln(os.Stderr, argOrDefault(args, 1, ""))
	code, err := strconv.Atoi(argOrDefault(args, 2, "0"))
	if err != nil {
		return fmt.Errorf("exit code: %w", err)
	}
	os.Exit(code)
	return nil
}

// tty prints the terminal size at the start and on every change. It echoes input until EOF or the line "end".
func tty() error {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return errors.New("not a terminal")
	}

	resized := make(chan os.Signal, 8)
	lines := make(chan string)
	signal.Notify(resized, syscall.SIGWINCH)
	go func() {
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			lines <- in.Text()
		}
		close(lines)
	}()

	last := ""
	for {
		width, height, err := term.GetSize(int(os.Stdin.Fd()))
		if err != nil {
			return err
		}
		if size := fmt.Sprintf("%dx%d", width, height); size != last {
			fmt.Println("size", size)
			last = size
		}

		select {
		case <-resized:
		case line, ok := <-lines:
			if !ok || line == "end" {
				return nil
			}
			fmt.Println("you said", line)
		}
	}
}

// busy burns CPU while the file exists and idles otherwise.
func busy(file string) error {
	sigterm := make(chan os.Signal, 1)
	signal.Notify(sigterm, syscall.SIGTERM)
	idle := time.NewTicker(100 * time.Millisecond)
	defer idle.Stop()

	for {
		if _, err := os.Stat(file); err == nil {
			for h := range 10000 {
				_ = sha256.Sum256([]byte{byte(h)})
			}
			select {
			case <-sigterm:
				return nil
			default:
				continue
			}
		}

		select {
		case <-sigterm:
			return nil
		case <-idle.C:
		}
	}
}

// echo runs a TCP echo server. It closes each connection when the client stops writing.
func echo(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}

	fmt.Println("echo on", addr)
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go func() { // exits when the connection is closed
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}()
	}
}

// ps prints the sorted command lines of the processes that are visible in the container.
func ps() error {
	found, err := filepath.Glob("/proc/[0-9]*/cmdline")
	var lines []string
	for _, path := range found {
		if data, err := os.ReadFile(path); err == nil {
			lines = append(lines, strings.TrimSpace(strings.ReplaceAll(string(data), "\x00", " ")))
		}
	}
	slices.Sort(lines)
	fmt.Println(strings.Join(lines, "\n"))
	return err
}

// touchOrRemove creates an empty file, or removes it if create is false.
func touchOrRemove(file string, create bool) error {
	if create {
		return os.WriteFile(file, nil, 0o644)
	}
	return os.Remove(file)
}
