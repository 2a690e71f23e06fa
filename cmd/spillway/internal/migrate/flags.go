package migrate

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (

	// maxTargets and maxSteps are limits of a Migration that the API server also enforces.
	maxTargets = 64
	maxSteps   = 20

	targetUsage = "Use a target like deployment/web, statefulset/queue or cronjob/report, or use --all or -l SELECTOR."
)

// parseChoice parses the workload selection. Exactly one of targets, selector and all must be set.
func parseChoice(targets []string, selector string, all bool) (v1alpha1.WorkloadChoice, error) {
	given := 0
	for _, isSet := range []bool{len(targets) > 0, selector != "", all} {
		if isSet {
			given++
		}
	}

	switch {
	case given == 0:
		return v1alpha1.WorkloadChoice{}, console.Usagef(targetUsage, "there is no workload to move")
	case given > 1:
		return v1alpha1.WorkloadChoice{}, console.Usagef("Use only one of them.", "targets, --selector and --all are mutually exclusive")
	case all:
		return v1alpha1.WorkloadChoice{All: true}, nil
	case selector != "":
		parsed, err := metav1.ParseToLabelSelector(selector)
		if err == nil {
			_, err = labels.Parse(selector)
		}
		if err != nil {
			return v1alpha1.WorkloadChoice{}, console.Usagef("Use kubectl's syntax: -l tier=front,app!=db",
				"--selector %q is invalid: %s", selector, err)
		}
		return v1alpha1.WorkloadChoice{Selector: parsed}, nil
	case len(targets) > maxTargets:
		return v1alpha1.WorkloadChoice{}, console.Usagef("Use -l SELECTOR or --all.", "%d targets exceed the limit of %d per Migration",
			len(targets), maxTargets)
	}

	var names []v1alpha1.WorkloadName
	for _, target := range targets {
		name, err := parseTarget(target)
		if err != nil {
			return v1alpha1.WorkloadChoice{}, err
		}
		if slices.Contains(names, name) {
			return v1alpha1.WorkloadChoice{}, console.Usagef("Name each once.", "%s is given twice", formatWorkload(name))
		}
		names = append(names, name)
	}

	return v1alpha1.WorkloadChoice{Names: names}, nil
}

// parseTarget parses KIND/NAME.
func parseTarget(text string) (v1alpha1.WorkloadName, error) {
	kind, name, found := strings.Cut(text, "/")
	if !found || len(validation.IsDNS1123Subdomain(name)) > 0 {
		return v1alpha1.WorkloadName{}, console.Usagef(targetUsage, "%q does not name a workload", text)
	}

	resource, _, _ := strings.Cut(strings.ToLower(kind), ".") // drop the group, as in deployments.apps
	switch resource {
	case "deployment", "deployments", "deploy":
		return v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: name}, nil
	case "statefulset", "statefulsets", "sts":
		return v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: name}, nil
	case "cronjob", "cronjobs", "cj":
		return v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: name}, nil
	case "daemonset", "daemonsets", "ds":
		return v1alpha1.WorkloadName{}, console.Usagef("Its pods belong to the nodes they are on.", "%q cannot be moved", text)
	case "job", "jobs", "pod", "pods", "po", "replicaset", "replicasets", "rs":
		return v1alpha1.WorkloadName{}, console.Usagef("Name the Deployment, StatefulSet or CronJob that creates it. Pods without a controller cannot move.",
			"%q cannot be moved", text)
	}

	return v1alpha1.WorkloadName{}, console.Usagef(targetUsage, "%q is not a kind of workload that can be moved", kind)
}

// formatWorkload returns kind/name, as on the command line.
func formatWorkload(w v1alpha1.WorkloadName) string {
	return strings.ToLower(string(w.Kind)) + "/" + w.Name
}

// parseDestination parses PEER, peer/PEER or home.
func parseDestination(text string) (destination, error) {
	peer, isPeer := strings.CutPrefix(text, "peer/")
	switch {
	case text == "":
		return destination{}, console.Usagef("Specify the name of a peer, or home, with --to.", "there is no destination")
	case text == peerings.Home:
		return destination{text: text}, nil
	case len(validation.IsDNS1123Label(peer)) > 0 || len(peer) > peerings.MaxNameLength:
		return destination{}, console.Usagef("Specify the name of a peer as spillway status shows it, or home.",
			"--to %q is not a valid peer name", text)
	case isPeer:
		return destination{peer: peer, text: text}, nil
	}

	return destination{peer: text, text: text}, nil
}

// parseSteps parses 10,50,100 or 10%,50%,100%.
func parseSteps(text string) ([]int32, error) {
	const usage = "Steps must rise to 100, for example --steps 10,50,100."
	var steps []int32
	for _, part := range strings.Split(text, ",") {
		n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(part), "%"), 10, 32)
		switch {
		case err != nil || n < 1 || n > 100:
			return nil, console.Usagef(usage, "--steps %s: %q is not a percentage from 1 to 100", text, strings.TrimSpace(part))
		case len(steps) > 0 && int32(n) <= steps[len(steps)-1]:
			return nil, console.Usagef(usage, "--steps %s: %d does not come after %d", text, n, steps[len(steps)-1])
		}
		steps = append(steps, int32(n))
	}

	switch {
	case steps[len(steps)-1] != 100:
		return nil, console.Usagef(usage, "--steps %s ends at %d", text, steps[len(steps)-1])
	case len(steps) > maxSteps:
		return nil, console.Usagef(usage, "%d steps exceed the limit of %d per Migration", len(steps), maxSteps)
	}
	return steps, nil
}

// checkMigrationName returns a usage error if name is neither empty nor a valid Migration name.
func checkMigrationName(name string) error {
	if name != "" && len(validation.IsDNS1123Subdomain(name)) > 0 {
		return console.Usagef("Use lower-case letters, digits, hyphens and dots, with a letter or digit at both ends.",
			"%q is not a valid Migration name", name)
	}
	return nil
}

// gateFlags holds the flags for the steps of a Migration and for the gates that each step must pass.
type gateFlags struct {
	singleStep    bool // omits --steps
	steps         string
	soak          time.Duration
	url           string
	errorPercent  int32
	p99           time.Duration
	prometheus    string
	query         string
	min, max      string
	job           string
	onFailure     string
	maxConcurrent int32
	stepTimeout   time.Duration
}

func (g *gateFlags) addFlags(flags *pflag.FlagSet) {
	if !g.singleStep {
		flags.StringVar(&g.steps, "steps", "100", "percentage of each workload that has moved after each step, for example 10,50,100")
	}

	flags.DurationVar(&g.soak, "soak", 10*time.Second, "how long all pods of a step must stay Ready")
	flags.StringVar(&g.url, "http", "", "URL that spillwayd requests ten times a second during the soak, for example http://web.shop.svc")
	flags.Int32Var(&g.errorPercent, "max-error-percent", 1, "percentage of the requests to --http that may fail")
	flags.DurationVar(&g.p99, "max-p99", 0, "maximum 99th percentile latency of the requests to --http (default: no limit)")
	flags.StringVar(&g.prometheus, "prometheus", "", "URL of a Prometheus API that spillwayd queries after the soak")
	flags.StringVar(&g.query, "query", "", "PromQL query that returns one number")
	flags.StringVar(&g.min, "min", "", "the smallest allowed result of the query")
	flags.StringVar(&g.max, "max", "", "the largest allowed result of the query")
	flags.StringVar(&g.job, "job", "", "CronJob, possibly suspended, whose Job runs after the soak and must succeed")
	flags.StringVar(&g.onFailure, "on-failure", "rollback", "what to do if a step fails: rollback or pause")
	flags.Int32Var(&g.maxConcurrent, "max-concurrent", 0,
		"maximum number of pods per workload that move at the same time (default: a quarter)")
	flags.DurationVar(&g.stepTimeout, "step-timeout", 10*time.Minute,
		"how long a step may take without another pod becoming Ready, or a copy advancing")
}

// spec validates the flags and returns a spec without workloads and destination. Most flags that were not set are left
// to the API's defaults.
func (g gateFlags) spec(flags *pflag.FlagSet) (spec v1alpha1.MigrationSpec, err error) {
	if g.steps != "" {
		if spec.Steps, err = parseSteps(g.steps); err != nil {
			return spec, err
		}
	}

	switch strings.ToLower(g.onFailure) {
	case "rollback":
		spec.OnFailure = v1alpha1.FailureRollback
	case "pause":
		spec.OnFailure = v1alpha1.FailurePause
	default:
		return spec, console.Usagef("Use rollback or pause.", "--on-failure %q is not supported", g.onFailure)
	}

	if flags.Changed("max-concurrent") {
		if g.maxConcurrent < 1 {
			return spec, console.Usagef("Use 1 or more.", "--max-concurrent %d must be positive", g.maxConcurrent)
		}
		spec.MaxConcurrent = &g.maxConcurrent
	}

	if g.stepTimeout <= 0 {
		return spec, console.Usagef("Use a duration like 10m.", "--step-timeout %s must be positive", g.stepTimeout)
	}
	if flags.Changed("step-timeout") {
		spec.StepTimeout = &metav1.Duration{Duration: g.stepTimeout}
	}
	if g.soak < 0 {
		return spec, console.Usagef("Use a duration like 30s, or 0s for none.", "--soak %s must not be negative", g.soak)
	}
	if flags.Changed("soak") {
		spec.Gate.Soak = &metav1.Duration{Duration: g.soak}
	}

	if spec.Gate.HTTP, err = g.httpGate(flags); err != nil {
		return spec, err
	}
	if spec.Gate.Prometheus, err = g.prometheusGate(flags); err != nil {
		return spec, err
	}

	if flags.Changed("job") {
		if len(validation.IsDNS1123Subdomain(g.job)) > 0 || len(g.job) > 52 {
			return spec, console.Usagef("Name a CronJob of the namespace.", "--job %q is not a valid CronJob name", g.job)
		}
		spec.Gate.Job = &v1alpha1.JobGate{FromCronJob: g.job}
	}
	return spec, nil
}

func (g gateFlags) httpGate(flags *pflag.FlagSet) (*v1alpha1.HTTPGate, error) {
	if !flags.Changed("http") {
		for _, flag := range []string{"max-error-percent", "max-p99"} {
			if flags.Changed(flag) {
				return nil, console.Usagef("Add --http URL.", "--%s requires --http", flag)
			}
		}
		return nil, nil
	}

	if err := checkURL("--http", g.url); err != nil {
		return nil, err
	}

	gate := &v1alpha1.HTTPGate{URL: g.url}
	if flags.Changed("max-error-percent") {
		if g.errorPercent < 0 || g.errorPercent > 100 {
			return nil, console.Usagef("Use an integer from 0 to 100.", "--max-error-percent %d is not a percentage", g.errorPercent)
		}
		gate.MaxErrorPercent = &g.errorPercent
	}

	if flags.Changed("max-p99") {
		if g.p99 <= 0 {
			return nil, console.Usagef("Use a duration like 300ms.", "--max-p99 %s must be positive", g.p99)
		}
		gate.MaxP99 = &metav1.Duration{Duration: g.p99}
	}
	return gate, nil
}

func (g gateFlags) prometheusGate(flags *pflag.FlagSet) (*v1alpha1.PrometheusGate, error) {
	if !flags.Changed("prometheus") {
		for _, flag := range []string{"query", "min", "max"} {
			if flags.Changed(flag) {
				return nil, console.Usagef("Add --prometheus URL.", "--%s requires --prometheus", flag)
			}
		}
		return nil, nil
	}

	if err := checkURL("--prometheus", g.prometheus); err != nil {
		return nil, err
	}
	if strings.TrimSpace(g.query) == "" {
		return nil, console.Usagef("Add --query.", "the query for Prometheus is missing")
	}
	if g.min == "" && g.max == "" {
		return nil, console.Usagef("Add --min or --max.", "the allowed result of the query is missing")
	}

	decimal := regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?$`)
	for flag, text := range map[string]string{"--min": g.min, "--max": g.max} {
		if text != "" && !decimal.MatchString(text) {
			return nil, console.Usagef("Use a number like 0.5 or 200.", "%s %q is not a decimal number", flag, text)
		}
	}
	return &v1alpha1.PrometheusGate{URL: strings.TrimSuffix(g.prometheus, "/"), Query: g.query, Min: g.min, Max: g.max}, nil
}

// checkURL returns a usage error unless text is an HTTP or HTTPS URL.
func checkURL(flag, text string) error {
	if !regexp.MustCompile(`^https?://[^/\s]+`).MatchString(text) {
		return console.Usagef("Use a URL like http://web.shop.svc:8080/healthz.", "%s %q is not an HTTP URL", flag, text)
	}
	return nil
}

// generateName returns a Migration name like web-to-cloud, with a numeric suffix if that name is taken.
func generateName(choice v1alpha1.WorkloadChoice, namespace string, to destination, taken func(string) bool) string {
	subject := "selection"
	switch {
	case choice.All:
		subject = namespace
	case len(choice.Names) == 1:
		subject = choice.Names[0].Name
	case len(choice.Names) > 1:
		subject = fmt.Sprintf("%s-and-%d-more", choice.Names[0].Name, len(choice.Names)-1)
	}

	name := peerings.NameFromContext(subject) + "-to-" + to.name()
	for n := 2; taken(name); n++ {
		name = fmt.Sprintf("%s-to-%s-%d", peerings.NameFromContext(subject), to.name(), n)
	}
	return name
}
