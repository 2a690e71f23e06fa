package usage

import (
	"io"
	"maps"
	"slices"
)

// writeText merges the samples of the given namespaces from all pages, in page order. Families are sorted by name, and
// each has one HELP and one TYPE line.
func writeText(w io.Writer, pages []*page, namespaces map[string]bool) error {
	families := map[string][]familySource{}
	wanted := make(map[*page][]bool, len(pages))
	for _, p := range pages {
		wanted[p] = p.namespaceMask(namespaces)
		for i := range p.families {
			f := &p.families[i]
			if slices.ContainsFunc(f.spans, func(s span) bool { return wanted[p][s.namespace] }) {
				families[f.name] = append(families[f.name], familySource{p, f})
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(families)) {
		if err := writeFamily(w, families[name], wanted); err != nil {
			return err
		}
	}
	return nil
}

// familySource is the part of a metric family that one page has.
type familySource struct {
	page   *page
	family *family
}

// writeFamily writes the header and the samples of one metric family. wanted has the namespace mask of each page.
func writeFamily(w io.Writer, sources []familySource, wanted map[*page][]bool) error {
	first := sources[0].family // HELP and TYPE are assumed to be the same on all nodes
	for _, line := range [][]byte{first.helpLine, first.typeLine} {
		if _, err := w.Write(line); err != nil {
			return err
		}
	}

	for _, src := range sources {
		for _, s := range src.family.spans {
			if !wanted[src.page][s.namespace] {
				continue
			}
			if _, err := w.Write(src.page.lines(s)); err != nil {
				return err
			}
		}
	}

	return nil
}

// namespaceMask reports for each of p.namespaces whether it is in namespaces.
func (p *page) namespaceMask(namespaces map[string]bool) []bool {
	out := make([]bool, len(p.namespaces))
	for i, name := range p.namespaces {
		out[i] = namespaces[name]
	}
	return out
}
