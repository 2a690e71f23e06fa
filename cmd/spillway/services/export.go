// Package services is `spillway export`, `spillway unexport` and `spillway status services`: which Services clusters export to each other.
//
// It writes ServiceExports (multicluster.x-k8s.io) and reads what the controller says of them. `kubectl` can do the same.
package services

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exportWish is a Service that peers are to get, or no longer.
type exportWish struct {
	local     cluster.KubeconfigRef
	namespace string
	service   string
	to        []string
	end       bool
	timeout   time.Duration
	format    string
}

// Outcome is what export and unexport print with -o.
type Outcome struct {
	Command   string             `json:"command"`
	OK        bool               `json:"ok"`
	Changed   bool               `json:"changed"` // something was written to the cluster
	Namespace string             `json:"namespace,omitempty"`
	Service   string             `json:"service,omitempty"`
	Name      string             `json:"name,omitempty"` // in DNS
	Says      string             `json:"says,omitempty"` // the controller, of the export
	Warnings  []string           `json:"warnings,omitempty"`
	Steps     []console.Step     `json:"steps"`
	Error     *console.JSONError `json:"error,omitempty"`
	Seconds   float64            `json:"seconds"`
}

// Ended adds how the command went.
func (o *Outcome) Ended(s *console.Steps, bad *console.JSONError) {
	o.OK, o.Error, o.Changed, o.Steps, o.Seconds = bad == nil, bad, s.Changed, s.Done, console.Seconds(s.Elapsed())
	if o.Steps == nil {
		o.Steps = []console.Step{}
	}
}

// ExportCommand offers a Service to peers.
func ExportCommand(term console.Terminal) *cobra.Command {
	wish := exportWish{}
	cmd := exporting(term, &wish, &cobra.Command{
		Use:   "export SERVICE",
		Short: "Let peers use a Service of this cluster",
		Long: `Export a Service: clusters that exchange Services of its namespace find it as SERVICE.NAMESPACE.svc.clusterset.local,
together with the Services that others export under the same name. The command writes a ServiceExport and waits until the
peers know of it.

Peerings say of which namespaces Services are exchanged: spillway peer --services.`,
		Example: `  spillway export web -n shop

  # only to one of the peers
  spillway export web -n shop --to cloud`,
	})
	cmd.Flags().StringSliceVar(&wish.to, "to", nil, "peers that get it (default: no change; for a new export all that exchange its namespace)")
	cmd.Flags().DurationVar(&wish.timeout, "timeout", 30*time.Second, "how long to wait until the peers know of it; 0: do not wait")
	return cmd
}

// UnexportCommand takes it back.
func UnexportCommand(term console.Terminal) *cobra.Command {
	return exporting(term, &exportWish{end: true}, &cobra.Command{
		Use:     "unexport SERVICE",
		Short:   "Let peers use a Service no longer",
		Long:    "Delete the ServiceExport of a Service. The Service itself stays, and so do those of other clusters under its name.",
		Example: `  spillway unexport web -n shop`,
	})
}

func exporting(term console.Terminal, wish *exportWish, cmd *cobra.Command) *cobra.Command {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return console.Usagef("See which there are: kubectl get services", "%s takes the name of one Service, but got %d", cmd.Name(), len(args))
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		wish.service = strings.TrimPrefix(strings.TrimPrefix(args[0], "service/"), "svc/")
		if err := console.CheckFormat(wish.format, console.FormatJSON, console.FormatYAML); err != nil {
			return err
		}
		s, out := console.NewSteps(term, wish.format), &Outcome{Command: cmd.Name()}
		return console.FinishChange(term, s, wish.format, out, runExport(cmd.Context(), s, *wish, out))
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &wish.local, nil)
	flags.StringVarP(&wish.namespace, "namespace", "n", "", "namespace of the Service (default: that of the context)")
	flags.StringVarP(&wish.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
	return cmd
}

func runExport(ctx context.Context, s *console.Steps, wish exportWish, out *Outcome) error {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout+4*cluster.RequestTimeout)
	defer cancel()
	c, namespace, err := cluster.OpenWithNamespace(wish.local, wish.namespace)
	if err != nil {
		return err
	}
	if err := s.Run("the API server answers", func() (string, error) { return c.Server, cluster.Probe(ctx, c) }); err != nil {
		return err
	}
	client, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return err
	}
	out.Namespace, out.Service = namespace, wish.service
	exports := client.ServiceExports(namespace)
	if wish.end {
		return s.Run("ServiceExport", func() (string, error) { return unexport(ctx, c, s, exports, wish.service) })
	}
	if _, err := c.Kube.CoreV1().Services(namespace).Get(ctx, wish.service, metav1.GetOptions{}); apierrors.IsNotFound(err) {
		return console.Problemf("See which there are: "+c.Ref().Kubectl("get services -n", namespace),
			"there is no Service %s in namespace %s", wish.service, namespace)
	}
	if err := checkPeers(ctx, c, s, wish.to, out); err != nil {
		return err
	}
	var updated string
	err = s.Run("ServiceExport", func() (result string, err error) {
		result, updated, err = export(ctx, c, s, exports, wish)
		return result, err
	})
	if err != nil {
		return err
	}
	out.Name = exchanged.Domain(namespace, wish.service)
	if wish.timeout <= 0 {
		return nil
	}
	var conditions []metav1.Condition
	err = s.Run("peers know of it", func() (string, error) {
		if conditions, err = await(ctx, exports, wish, updated); err != nil {
			return "", err
		}
		out.Says = meta.FindStatusCondition(conditions, string(mcs.ServiceExportConditionReady)).Message
		return out.Says, nil
	})
	for _, fault := range faults(withoutReady(conditions)) {
		out.warn(s, fault.Message)
	}
	if err == nil {
		s.Headline("Pods find it as %s", out.Name)
	}
	return err
}

func (o *Outcome) warn(s *console.Steps, message string) {
	o.Warnings = append(o.Warnings, message)
	s.Note("Warning: %s", console.Sentence(message))
}

// checkPeers returns an error if a name is that of no Peering. A typo would withdraw the Service from the intended peer.
func checkPeers(ctx context.Context, c *cluster.Cluster, s *console.Steps, names []string, out *Outcome) error {
	if len(names) == 0 {
		return nil
	}
	list, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}
	if list == nil {
		out.warn(s, "the names in --to were not checked, because you may not list Peerings")
		return nil
	}
	for _, name := range names {
		switch {
		case peerings.Find(list.Items, strings.TrimSpace(name)) != nil:
		case len(list.Items) == 0:
			return console.Problemf(peerings.HowToPeer(c.Ref()), "--to %q names no peer: %s has no Peerings", name, c.Title())
		default:
			return console.Problemf("Its peers are: "+peerings.Names(list.Items), "--to %q names no peer of %s", name, c.Title())
		}
	}
	return nil
}

// export writes the ServiceExport. Peers that were named before stay, unless others are. updated is the new resource
// version if an existing ServiceExport was changed.
func export(ctx context.Context, c *cluster.Cluster, s *console.Steps, exports mcsclient.ServiceExportInterface, wish exportWish) (result, updated string, err error) {
	have, err := exports.Get(ctx, wish.service, metav1.GetOptions{})
	to := strings.Join(wish.to, ",")
	switch {
	case apierrors.IsNotFound(err):
		want := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: wish.service}}
		if to != "" {
			want.Annotations = map[string]string{v1alpha1.AnnotationExportTo: to}
		}
		if _, err = exports.Create(ctx, want, metav1.CreateOptions{}); apierrors.IsNotFound(err) {
			return "", "", exchanged.NotServed(c)
		}
	case err != nil:
	case wish.to == nil || have.Annotations[v1alpha1.AnnotationExportTo] == to:
		return console.Unchanged, "", nil
	default:
		have = have.DeepCopy()
		if have.Annotations == nil {
			have.Annotations = map[string]string{}
		}
		have.Annotations[v1alpha1.AnnotationExportTo] = to
		if have, err = exports.Update(ctx, have, metav1.UpdateOptions{}); err == nil {
			updated = have.ResourceVersion
		}
	}
	if err != nil {
		return "", "", cluster.WrapError(c, "write ServiceExport "+wish.service, err)
	}
	s.Changed = true
	return console.WriteResult(updated != ""), updated, nil
}

func unexport(ctx context.Context, c *cluster.Cluster, s *console.Steps, exports mcsclient.ServiceExportInterface, service string) (string, error) {
	err := exports.Delete(ctx, service, metav1.DeleteOptions{})
	if apierrors.IsNotFound(err) {
		return "there is none", nil
	}
	if err != nil {
		return "", cluster.WrapError(c, "delete ServiceExport "+service, err)
	}
	s.Changed = true
	return "deleted", nil
}

// statusDelay is how long the status of a changed ServiceExport counts as outdated. An annotation does not change the
// generation, and the controller does not write a status that stays the same.
const statusDelay = 2 * time.Second

// await returns the conditions of an export once it is Ready, and the last ones that it read with an error. updated is the
// resource version whose status predates this command's change, if any.
func await(ctx context.Context, exports mcsclient.ServiceExportInterface, wish exportWish, updated string) ([]metav1.Condition, error) {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout)
	defer cancel()
	outdatedUntil := time.Now().Add(min(statusDelay, wish.timeout/2))
	why := "no controller has looked at it: is Spillway installed with services.enabled=true?"
	var conditions []metav1.Condition
	for {
		have, err := exports.Get(ctx, wish.service, metav1.GetOptions{})
		if err == nil && (have.ResourceVersion != updated || time.Now().After(outdatedUntil)) {
			conditions = have.Status.Conditions
			for _, kind := range []mcs.ServiceExportConditionType{mcs.ServiceExportConditionReady, mcs.ServiceExportConditionValid} {
				if is := meta.FindStatusCondition(conditions, string(kind)); is != nil && is.Status != metav1.ConditionTrue {
					why = is.Message
				} else if is != nil && kind == mcs.ServiceExportConditionReady {
					return conditions, nil
				}
			}
		}
		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return nil, ctx.Err()
			}
			return conditions, console.Problemf("See how it stands: "+wish.local.Spillway("status services"), "after %s not all peers know of it: %s", wish.timeout, why)
		case <-time.After(200 * time.Millisecond):
		}
	}
}
