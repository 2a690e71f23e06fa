//go:build linux

package fuzz

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// generator produces the random values of one pod.
type generator struct {
	*rand.Rand
	names int
}

// newGenerator returns the generator for pod i of a seed.
func newGenerator(seed, i uint64) *generator { return &generator{Rand: rand.New(rand.NewPCG(seed, i))} }

// chance returns true with the given probability in percent.
func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

// between returns a number in [low, high].
func (g *generator) between(low, high int) int { return low + g.IntN(high-low+1) }

// name returns an RFC 1123 label that is unique within the pod.
func (g *generator) name(prefix string) string {
	g.names++
	return fmt.Sprint(prefix, "-", g.names)
}

// sharedName returns one of five names, so that references often coincide.
func (g *generator) sharedName(prefix string) string { return fmt.Sprint(prefix, "-", g.IntN(5)) }

// text returns a value for a free-form field, often one that needs escaping in JSON or YAML.
func (g *generator) text() string {
	values := []string{"plain", "", "$(HOME)", "null", "0x1F", "ü–日本", "a\nb\tc", `"quoted" \ {}`, "yes", "<html>&amp;",
		strings.Repeat("long ", 60)}
	return values[g.IntN(len(values))]
}

// path returns a relative path that is unique within the pod.
func (g *generator) path() string { return g.name("dir") + "/" + g.sharedName("file") }

// mode returns file permission bits.
func (g *generator) mode() int32 { return g.Int32N(0o1000) }

func (g *generator) bool() bool { return g.IntN(2) == 0 }

// labels returns some labels, at least one.
func (g *generator) labels() map[string]string {
	labels := map[string]string{}
	for range g.between(1, 4) {
		labels[pick(g, "app", "example.com/tier", "pod-template-hash", "version", "a.b-c_d")] = pick(g, "web", "", "v1.2", "A_b-9")
	}
	return labels
}

// selector returns a valid label selector.
func (g *generator) selector() *metav1.LabelSelector {
	s := &metav1.LabelSelector{}
	if g.chance(70) {
		s.MatchLabels = g.labels()
	}

	if g.chance(50) {
		s.MatchExpressions = []metav1.LabelSelectorRequirement{
			{Key: "expr-1", Operator: pick(g, metav1.LabelSelectorOpIn, metav1.LabelSelectorOpNotIn), Values: []string{"x", "y"}},
			{Key: "expr-2", Operator: pick(g, metav1.LabelSelectorOpExists, metav1.LabelSelectorOpDoesNotExist)},
		}
	}
	return s
}

// quantity returns a number of units, from low to high.
func (g *generator) quantity(low, high int, unit string) resource.Quantity {
	return resource.MustParse(fmt.Sprint(g.between(low, high), unit))
}

// pick returns one of the values.
func pick[T any](g *generator, values ...T) T { return values[g.IntN(len(values))] }

// maybe returns a pointer to the result of value with the given probability in percent, and nil otherwise.
func maybe[T any](g *generator, percent int, value func() T) *T {
	if !g.chance(percent) {
		return nil
	}
	v := value()
	return &v
}

// some returns up to limit results of value, and often none.
func some[T any](g *generator, limit int, value func() T) []T {
	if g.chance(60) {
		return nil
	}
	var list []T
	for range g.between(1, limit) {
		list = append(list, value())
	}
	return list
}

// oneOf returns a union with one of its members set.
func oneOf[T any](g *generator, members ...func(*T)) T {
	var union T
	members[g.IntN(len(members))](&union)
	return union
}
