// Package services implements `spillway export`, `spillway unexport` and `spillway status services`.
//
// The commands only write ServiceExports (multicluster.x-k8s.io) and read the status that the controller reports, so
// kubectl can do the same.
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

// exportOptions holds the parsed command line of export and unexport.
type exportOptions struct {
	local     cluster.KubeconfigRef
	namespace string
	service   string
	to        []string
	unexport  bool
	timeout   time.Duration
	format    string
}

// Result is the JSON and YAML output of export and unexport.
type Result struct {
	Command   string             `json:"command"`
	OK        bool               `json:"ok"`
	Changed   bool               `json:"changed"` // the command wrote to the cluster
	Namespace string             `json:"namespace,omitempty"`
	Service   string             `json:"service,omitempty"`
	Name      string             `json:"name,omitempty"` // clusterset DNS name
	Message   string             `json:"says,omitempty"` // message of the export's Ready condition
	Warnings  []string           `json:"warnings,omitempty"`
	Steps     []console.Step     `json:"steps"`
	Error     *console.JSONError `json:"error,omitempty"`
	Seconds   float64            `json:"seconds"`
}

// Ended records the steps and the error of the command.
func (o *Result) Ended(s *console.Steps, failure *console.JSONError) {
	o.OK = failure == nil
	o.Error = failure
	o.Changed = s.Changed
	o.Steps = s.Done
	o.Seconds = console.Seconds(s.Elapsed())
	if o.Steps == nil {
		o.Steps = []console.Step{}
	}
}

// ExportCommand returns `spillway export`.
func ExportCommand(term console.Terminal) *cobra.Command {
	opts := exportOptions{}
	cmd := configureCommand(term, &opts, &cobra.Command{
		Use:   "export SERVICE",
		Short: "Export a Service to peers",
		Long: `Export a Service. Clusters that exchange Services of its namespace resolve it as SERVICE.NAMESPACE.svc.clusterset.local,
merged with the Services that other clusters export under the same name. The command creates a ServiceExport and waits
until the peers have received it.

To choose the namespaces whose Services are exchanged, use spillway peer --services.`,
		Example: `  spillway export web -n shop

  # export to one peer only
  spillway export web -n shop --to cloud`,
	})
	cmd.Flags().StringSliceVar(&opts.to, "to", nil,
		"peers to export to (default: unchanged; for a new export, all that exchange its namespace)")
	cmd.Flags().DurationVar(&opts.timeout, "timeout", 30*time.Second,
		"how long to wait until the peers have received the export; 0: do not wait")
	return cmd
}

// UnexportCommand returns `spillway unexport`.
func UnexportCommand(term console.Terminal) *cobra.Command {
	return configureCommand(term, &exportOptions{unexport: true}, &cobra.Command{
		Use:     "unexport SERVICE",
		Short:   "Stop exporting a Service",
		Long:    "Delete the ServiceExport of a Service. The Service itself and other clusters' exports of the same name are not affected.",
		Example: `  spillway unexport web -n shop`,
	})
}

func configureCommand(term console.Terminal, opts *exportOptions, cmd *cobra.Command) *cobra.Command {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return console.Usagef("List the Services: kubectl get services",
				"%s takes the name of one Service, but got %d", cmd.Name(), len(args))
		}
		return nil
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts.service = strings.TrimPrefix(strings.TrimPrefix(args[0], "service/"), "svc/")
		if err := console.CheckFormat(opts.format, console.FormatJSON, console.FormatYAML); err != nil {
			return err
		}
		s := console.NewSteps(term, opts.format)
		out := &Result{Command: cmd.Name()}
		return console.FinishChange(term, s, opts.format, out, runExport(cmd.Context(), s, *opts, out))
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &opts.local, nil)
	flags.StringVarP(&opts.namespace, "namespace", "n", "", "namespace of the Service (default: that of the context)")
	console.ResultVar(flags, &opts.format)
	return cmd
}

func runExport(ctx context.Context, s *console.Steps, opts exportOptions, out *Result) error {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout+4*cluster.RequestTimeout)
	defer cancel()

	c, namespace, err := cluster.OpenWithNamespace(opts.local, opts.namespace)
	if err != nil {
		return err
	}
	if err := cluster.ProbeStep(ctx, c, s); err != nil {
		return err
	}

	client, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return err
	}

	out.Namespace = namespace
	out.Service = opts.service
	exports := client.ServiceExports(namespace)
	if opts.unexport {
		return s.Run("ServiceExport", func() (string, error) { return unexport(ctx, c, s, exports, opts.service) })
	}
	if _, err := c.Kube.CoreV1().Services(namespace).Get(ctx, opts.service, metav1.GetOptions{}); apierrors.IsNotFound(err) {
		return console.Problemf("List the Services: "+c.Ref().Kubectl("get services -n", namespace),
			"there is no Service %s in namespace %s", opts.service, namespace)
	}
	if err := checkPeers(ctx, c, s, opts.to, out); err != nil {
		return err
	}

	var updated string
	err = s.Run("ServiceExport", func() (result string, err error) {
		result, updated, err = export(ctx, c, s, exports, opts)
		return result, err
	})
	if err != nil {
		return err
	}

	out.Name = exchanged.Domain(namespace, opts.service)
	if opts.timeout <= 0 {
		return nil
	}

	var conditions []metav1.Condition
	err = s.Run("peers have received it", func() (string, error) {
		if conditions, err = waitForExport(ctx, exports, opts, updated); err != nil {
			return "", err
		}
		out.Message = meta.FindStatusCondition(conditions, string(mcs.ServiceExportConditionReady)).Message
		return out.Message, nil
	})

	for _, fault := range faults(withoutReady(conditions)) {
		out.warn(s, fault.Message)
	}
	if err == nil {
		s.Headline("Pods can resolve it as %s", out.Name)
	}
	return err
}

func (o *Result) warn(s *console.Steps, message string) {
	o.Warnings = append(o.Warnings, message)
	s.Note("Warning: %s", console.Sentence(message))
}

// checkPeers returns an error if a name matches no Peering. A typo would withdraw the Service from the intended peer.
func checkPeers(ctx context.Context, c *cluster.Cluster, s *console.Steps, names []string, out *Result) error {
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

// export creates or updates the ServiceExport. Without --to, an existing list of peers is kept. updated is the new
// resource version if an existing ServiceExport was changed.
func export(ctx context.Context, c *cluster.Cluster, s *console.Steps, exports mcsclient.ServiceExportInterface,
	opts exportOptions) (result, updated string, err error) {
	current, err := exports.Get(ctx, opts.service, metav1.GetOptions{})
	to := strings.Join(opts.to, ",")
	switch {
	case apierrors.IsNotFound(err):
		want := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: opts.service}}
		if to != "" {
			want.Annotations = map[string]string{v1alpha1.AnnotationExportTo: to}
		}
		if _, err = exports.Create(ctx, want, metav1.CreateOptions{}); apierrors.IsNotFound(err) {
			return "", "", exchanged.NotServed(c)
		}
	case err != nil:
	case opts.to == nil || current.Annotations[v1alpha1.AnnotationExportTo] == to:
		return console.Unchanged, "", nil
	default:
		current = current.DeepCopy()
		if current.Annotations == nil {
			current.Annotations = map[string]string{}
		}
		current.Annotations[v1alpha1.AnnotationExportTo] = to
		if current, err = exports.Update(ctx, current, metav1.UpdateOptions{}); err == nil {
			updated = current.ResourceVersion
		}
	}
	if err != nil {
		return "", "", cluster.WrapError(c, "write ServiceExport "+opts.service, err)
	}

	s.Changed = true
	return console.WriteResult(updated != ""), updated, nil
}

func unexport(ctx context.Context, c *cluster.Cluster, s *console.Steps, exports mcsclient.ServiceExportInterface,
	service string) (string, error) {
	err := exports.Delete(ctx, service, metav1.DeleteOptions{})
	if apierrors.IsNotFound(err) {
		return "not found", nil
	}
	if err != nil {
		return "", cluster.WrapError(c, "delete ServiceExport "+service, err)
	}
	s.Changed = true
	return "deleted", nil
}

// statusDelay is how long the status of an updated ServiceExport is treated as stale. An annotation does not change the
// generation, and the controller does not rewrite an unchanged status.
const statusDelay = 2 * time.Second

// waitForExport polls until the export is Ready and returns its conditions. On timeout it returns the last conditions
// and an error. updated is the resource version whose status predates this command's change, if any.
func waitForExport(ctx context.Context, exports mcsclient.ServiceExportInterface, opts exportOptions,
	updated string) ([]metav1.Condition, error) {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()

	outdatedUntil := time.Now().Add(min(statusDelay, opts.timeout/2))
	reason := "no controller has reconciled it: is Spillway installed with services.enabled=true?"
	var conditions []metav1.Condition
	for {
		current, err := exports.Get(ctx, opts.service, metav1.GetOptions{})
		if err == nil && (current.ResourceVersion != updated || time.Now().After(outdatedUntil)) {
			conditions = current.Status.Conditions
			if meta.IsStatusConditionTrue(conditions, string(mcs.ServiceExportConditionReady)) {
				return conditions, nil
			}
			reason = notReadyMessage(conditions, reason)
		}

		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return nil, ctx.Err()
			}
			return conditions, console.Problemf("Check its status: "+opts.local.Spillway("status services"),
				"timed out after %s waiting for the peers to receive the export: %s", opts.timeout, reason)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// notReadyMessage returns why an export is not Ready, or fallback if no condition says so. The condition Valid comes
// first, because an invalid export cannot become Ready.
func notReadyMessage(conditions []metav1.Condition, fallback string) string {
	for _, conditionType := range []mcs.ServiceExportConditionType{mcs.ServiceExportConditionValid, mcs.ServiceExportConditionReady} {
		condition := meta.FindStatusCondition(conditions, string(conditionType))
		if condition != nil && condition.Status != metav1.ConditionTrue {
			return condition.Message
		}
	}
	return fallback
}
