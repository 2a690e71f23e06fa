package status

import (
	"fmt"
	"io"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxServiceProblems limits the text output; JSON has all of them.
const maxServiceProblems = 5

// addExchange adds the Service exchange to o.Peerings, which must correspond to selected by index. With onlySelected,
// it omits the problems of Services that are not exchanged with these peers.
func (o *Overview) addExchange(selected []v1alpha1.Peering, objects *services.Objects, onlySelected bool) {
	if !exchangesServices(selected) {
		return
	}

	var names []string
	for i := range selected {
		if e := services.Summarize(&selected[i], objects); e != nil {
			o.Peerings[i].Services = e
			names = slices.Concat(names, e.Imports, e.Exports)
		}
	}

	if objects != nil {
		o.ServiceProblems = slices.DeleteFunc(objects.Problems(), func(p services.Problem) bool {
			return onlySelected && !slices.Contains(names, p.Namespace+"/"+p.Name)
		})
	}
}

func exchangesServices(all []v1alpha1.Peering) bool {
	return slices.ContainsFunc(all, func(p v1alpha1.Peering) bool { return p.Spec.Services != nil })
}

func (o Overview) printExchange(w io.Writer) {
	separator := "\n"
	for _, r := range o.Peerings {
		if r.Services == nil {
			continue
		}
		verb := "exchanges"
		if !r.Services.Exchanged {
			verb = "is set to exchange"
		}
		fmt.Fprintf(w, "%s%s: %s Services of %s\n", separator, r.Name, verb, r.Services)
		separator = ""
	}

	printProblems(w, o.serviceProblems()[:min(len(o.ServiceProblems), maxServiceProblems)])
	if more := len(o.ServiceProblems) - maxServiceProblems; more > 0 {
		fmt.Fprintf(w, "\nFor %s of Services: %s\n", console.Plural(more, "more problem"), o.ref().Spillway("status services"))
	}
}
