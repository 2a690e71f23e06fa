package main

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// typeAtTerminal makes stdin a terminal at which the user has typed input.
func typeAtTerminal(t *testing.T, input string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	must(unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	must(err)

	stdin := os.Stdin
	os.Stdin, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	t.Cleanup(func() {
		_ = os.Stdin.Close()
		_ = master.Close()
		os.Stdin = stdin
	})

	must(err)
	_, err = master.WriteString(input)
	must(err)
}

func TestUnpeer_AsksAtATerminal(t *testing.T) {
	for _, context := range []string{"home", "cloud"} {
		t.Run(context, func(t *testing.T) {
			p := newPair(t)
			p.RunControllers(t)
			p.mustRun(t, "peer", "--remote-context", "cloud")
			p.Cloud.PutYAML(t, "/api/v1/namespaces/shop/persistentvolumeclaims/data",
				"metadata: {name: data, namespace: shop, labels: {"+v1alpha1.LabelOrigin+": id-home}}")
			p.Home.Written()
			p.Cloud.Written()
			typeAtTerminal(t, "\ny\n")

			code, out, errs := p.run(t, "unpeer", "--context", context)
			if code != exitFailed {
				t.Fatalf("in %s, exit %d although the user has not agreed:\n%s", context, code, out)
			}

			expectOutput(t, out+errs, "with the data: shop/data", `context "`+context+`"`, "[y/N]")
			expectNoWrites(t, p)
			p.mustRun(t, slices.Concat([]string{"unpeer", "--context", context}, map[string][]string{"cloud": {"--yes"}}[context])...)
		})
	}
}
