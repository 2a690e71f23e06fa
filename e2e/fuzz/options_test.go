//go:build linux

package fuzz

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// options select the pods to generate.
type options struct {
	seed uint64
	pods uint64
}

func TestMain(m *testing.M) {
	seed := flag.Uint64("seed", rand.Uint64N(1_000_000), "seed of the pod generator; random by default")
	flag.Uint64("pods", framework.ShortOrLong[uint64](1500, 10_000), "number of pods to generate")
	pod := flag.Int64("pod", -1, "print the pod with this number and its twin, and run no tests")
	flag.Parse()
	if *pod < 0 {
		os.Exit(m.Run())
	}
	if err := printPod(*seed, uint64(*pod)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// optionsFromFlags returns the options, and logs the command that reproduces the run.
func optionsFromFlags(t *testing.T) options {
	t.Helper()
	o := options{seed: uintFlag(t, "seed"), pods: uintFlag(t, "pods")}
	t.Logf("to reproduce: go test -v -run '^%s$' ./e2e/fuzz -args -seed %d -pods %d", t.Name(), o.seed, o.pods)
	return o
}

func uintFlag(t *testing.T, name string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(flag.Lookup(name).Value.String(), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// printPod prints pod number i of a seed and its twin as YAML.
func printPod(seed, i uint64) error {
	local := newPod(seed, i)
	fmt.Printf("# seed %d, pod %d\n", seed, i)
	for _, pod := range []any{local, translate.Twin(local, env(i))} {
		text, err := yaml.Marshal(pod)
		if err != nil {
			return fmt.Errorf("print pod %d: %w", i, err)
		}
		fmt.Printf("---\n%s", text)
	}
	return nil
}
