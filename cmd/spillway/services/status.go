package services

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Overview is the output of `spillway status services`.
type Overview struct {
	Context  string `json:"context"`
	Services []Row  `json:"services"`
	Note     string `json:"note,omitempty"`

	flags cluster.KubeconfigRef // for suggested commands
}

// Row summarizes the exports and the import of one Service name.
type Row struct {
	Namespace string         `json:"namespace"`
	Name      string         `json:"name"`
	Type      string         `json:"type,omitempty"`
	IPs       []string       `json:"ips,omitempty"`
	Ready     map[string]int `json:"readyEndpoints,omitempty"` // keyed by exchanged.Clusters.NameOf
	Exported  string         `json:"exported,omitempty"`       // message of the local ServiceExport's Ready condition
	Problems  []string       `json:"troubles,omitempty"`
}

// shadowedPeeringHint explains how to show a Peering whose name this subcommand shadows. It returns "" if there is
// none.
func shadowedPeeringHint(ref cluster.KubeconfigRef, all []v1alpha1.Peering) string {
	if peerings.Find(all, statusName) == nil {
		return ""
	}
	return "There is also a Peering named " + statusName + ". To see it: " + ref.Spillway("status", "peering/"+statusName)
}

// statusName is the name of the status subcommand.
const statusName = "services"

// StatusCommand returns `spillway status services`.
func StatusCommand(term console.Terminal) *cobra.Command {
	var ref cluster.KubeconfigRef
	var namespace, format string
	cmd := &cobra.Command{
		Use:   statusName,
		Short: "Show the Services that clusters export to each other",
		Long: `Show each Service that this cluster exports or imports: its address, the ready endpoints per cluster,
the peers it is exported to, and conflicts between exports of the same name.`,
		Example: `  spillway status services
  spillway status services -n shop -o json`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := console.CheckFormat(format, console.FormatJSON, console.FormatYAML); err != nil {
				return err
			}

			overview, err := gather(cmd.Context(), ref, namespace)
			if err != nil {
				return console.AsFailure(err)
			}
			if format != "" {
				return console.Print(term.Out, format, overview)
			}
			return overview.print(term.Out)
		},
	}

	cmd.Flags().SortFlags = false
	cluster.AddFlags(cmd.Flags(), &ref, nil)
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "only this namespace (default: all)")
	cmd.Flags().StringVarP(&format, "output", "o", "", "print json or yaml")
	return cmd
}

func gather(ctx context.Context, ref cluster.KubeconfigRef, namespace string) (Overview, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()

	c, err := cluster.Open(ref, "cluster")
	if err != nil {
		return Overview{}, err
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return Overview{}, err
	}

	client, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return Overview{}, err
	}

	clusters, err := exchanged.Read(ctx, c)
	if err != nil {
		return Overview{}, err
	}

	note := shadowedPeeringHint(c.Flags, clusters.Peerings)
	exports, err := client.ServiceExports(namespace).List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		p := exchanged.NotServed(c)
		p.Action = strings.TrimSuffix(p.Action+". "+note, ". ")
		return Overview{}, p
	}
	if err != nil {
		return Overview{}, cluster.WrapError(c, "list ServiceExports", err)
	}

	imports, err := client.ServiceImports(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return Overview{}, cluster.WrapError(c, "list ServiceImports", err)
	}

	endpoints, err := c.Kube.DiscoveryV1().EndpointSlices(namespace).List(ctx, metav1.ListOptions{LabelSelector: mcs.LabelSourceCluster})
	if err != nil {
		return Overview{}, cluster.WrapError(c, "list EndpointSlices", err)
	}

	return Overview{Context: c.Context, Services: BuildRows(exports.Items, imports.Items, endpoints.Items, clusters),
		Note: note, flags: c.Flags}, nil
}

// BuildRows joins exports, imports and endpoints by Service name.
func BuildRows(exports []mcs.ServiceExport, imports []mcs.ServiceImport, endpoints []discoveryv1.EndpointSlice,
	clusters exchanged.Clusters) []Row {
	all := map[string]*Row{}
	rowFor := func(o metav1.ObjectMeta) *Row {
		key := o.Namespace + "/" + o.Name
		if all[key] == nil {
			all[key] = &Row{Namespace: o.Namespace, Name: o.Name}
		}
		return all[key]
	}

	for i := range imports {
		r := rowFor(imports[i].ObjectMeta)
		r.Type = string(imports[i].Spec.Type)
		r.IPs = imports[i].Spec.IPs
		r.Ready = map[string]int{}
		for _, c := range imports[i].Status.Clusters {
			r.Ready[clusters.NameOf(c.Cluster)] = 0
		}
		r.addProblems(imports[i].Status.Conditions)
	}

	for _, s := range endpoints {
		r := all[s.Namespace+"/"+s.Labels[mcs.LabelServiceName]]
		if r == nil || r.Ready == nil {
			continue
		}
		r.Ready[clusters.NameOf(s.Labels[mcs.LabelSourceCluster])] += clusterset.CountReady([]*discoveryv1.EndpointSlice{&s})
	}

	for i := range exports {
		r := rowFor(exports[i].ObjectMeta)
		conditions := exports[i].Status.Conditions
		r.Exported = "the controller has not reconciled it yet"
		if ready := meta.FindStatusCondition(conditions, string(mcs.ServiceExportConditionReady)); ready != nil {
			r.Exported = ready.Message
		}
		r.addProblems(withoutReady(conditions))
	}

	out := []Row{}
	for _, r := range all {
		out = append(out, *r)
	}

	slices.SortFunc(out, func(a, b Row) int { return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name) })
	return out
}

func (r *Row) addProblems(conditions []metav1.Condition) {
	for _, c := range faults(conditions) {
		if !slices.Contains(r.Problems, c.Message) {
			r.Problems = append(r.Problems, c.Message)
		}
	}
}

// withoutReady drops an export's Ready condition, whose message is shown separately.
func withoutReady(conditions []metav1.Condition) []metav1.Condition {
	return slices.DeleteFunc(slices.Clone(conditions),
		func(c metav1.Condition) bool { return c.Type == string(mcs.ServiceExportConditionReady) })
}

func (o Overview) print(w io.Writer) error {
	if err := o.printServices(w); err != nil || o.Note == "" {
		return err
	}
	_, err := fmt.Fprintf(w, "\n%s\n", o.Note)
	return err
}

func (o Overview) printServices(w io.Writer) error {
	if len(o.Services) == 0 {
		_, err := fmt.Fprintln(w, "No Service is exported or imported. To export one: "+o.flags.Spillway("export SERVICE -n NAMESPACE"))
		return err
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "NAMESPACE\tSERVICE\tADDRESS\tREADY ENDPOINTS\tEXPORT")
	for _, r := range o.Services {
		address := strings.Join(r.IPs, ",")
		if r.Type == string(mcs.Headless) {
			address = corev1.ClusterIPNone
		}

		var ready []string
		for _, name := range slices.Sorted(maps.Keys(r.Ready)) {
			ready = append(ready, fmt.Sprintf("%s %d", name, r.Ready[name]))
		}

		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", r.Namespace, r.Name, console.OrDash(address),
			console.OrDash(strings.Join(ready, ", ")), console.OrDash(r.Exported))
	}

	if err := table.Flush(); err != nil {
		return err
	}

	for _, r := range o.Services {
		for _, t := range r.Problems {
			if _, err := fmt.Fprintf(w, "\n%s/%s: %s\n", r.Namespace, r.Name, console.Sentence(t)); err != nil {
				return err
			}
		}
	}
	return nil
}
