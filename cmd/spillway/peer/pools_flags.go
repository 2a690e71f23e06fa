package peer

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// poolFlags holds the values of the repeatable pool flags, by flag name.
type poolFlags map[string]*[]string

// poolOptions holds the flags for one pool. A nil field keeps the existing or proposed value.
type poolOptions struct {
	name           string
	chosen         bool // --pool names it
	selector       map[string]string
	taints         []string
	upTo, nodeSize corev1.ResourceList
	startsWithin   *metav1.Duration
	nodeLabels     map[string]string
	nodeTaints     []string
}

// poolFlag describes a flag whose values have the form NAME:VALUE.
type poolFlag struct {
	name, example, usage string
	parse                func(o *poolOptions, flag, value string) error
}

func poolFlagTable() []poolFlag { return append(sharedPoolFlags(), borrowedPoolFlags()...) }

// sharedPoolFlags returns the flags for the provider's pools. The first is --pool.
func sharedPoolFlags() []poolFlag {
	return []poolFlag{
		{"pool", "gpu:accelerator=a100",
			"pool to share and borrow: NAME of a proposed pool, or NAME:NODE_LABELS (repeat it, in order of preference)",
			func(o *poolOptions, flag, v string) (err error) {
				o.selector, err = parseLabels(flag, v)
				return err
			}},
		{"pool-up-to", "web:cpu=64,memory=256Gi", "let the provider's autoscaler add nodes to a pool, for requests up to this sum",
			func(o *poolOptions, flag, v string) (err error) {
				o.upTo, err = parseResources(flag, v)
				return err
			}},
		{"pool-node-size", "web:cpu=15,memory=60Gi", "free resources of the largest new node (default: estimated)",
			func(o *poolOptions, flag, v string) (err error) {
				o.nodeSize, err = parseResources(flag, v)
				return err
			}},
		{"pool-starts-within", "web:5m", "how long a pod waits for a new node (default: 10m)", parseStartsWithin},
		{"pool-taints", "gpu:nvidia.com/gpu", "taints of a pool's nodes at the provider, as KEY or KEY=VALUE",
			func(o *poolOptions, _, v string) error {
				o.taints = parseTaints(v)
				return nil
			}},
	}
}

// borrowedPoolFlags returns the flags for the virtual nodes of pools.
func borrowedPoolFlags() []poolFlag {
	return []poolFlag{
		{"pool-node-labels", "web:spillway.dev/price=0.3", "labels to add to a pool's virtual node",
			func(o *poolOptions, flag, v string) (err error) {
				o.nodeLabels, err = parseLabels(flag, v)
				return err
			}},
		{"pool-node-taints", "web:team=ml",
			"taints of a pool's virtual node, instead of kubernetes.io/arch=ARCH for an architecture that this cluster lacks",
			func(o *poolOptions, _, v string) error {
				o.nodeTaints = parseTaints(v)
				return nil
			}},
	}
}

func registerPoolFlags(flags *pflag.FlagSet, table []poolFlag) poolFlags {
	f := poolFlags{}
	for _, flag := range table {
		f[flag.name] = flags.StringArray(flag.name, nil, flag.usage+", for example "+flag.example)
	}
	return f
}

// parse returns the options of each pool, in the order of --pool.
func (f poolFlags) parse() ([]poolOptions, error) {
	var pools []poolOptions
	for _, flag := range poolFlagTable() {
		if f[flag.name] == nil {
			continue
		}

		var err error
		pools, err = flag.addTo(pools, *f[flag.name])
		if err != nil {
			return nil, err
		}
	}
	return pools, nil
}

// addTo parses each NAME:VALUE of the flag into the options of the pool NAME, which it appends if pools lacks it.
func (flag poolFlag) addTo(pools []poolOptions, values []string) ([]poolOptions, error) {
	choosesPool := flag.name == "pool" // the only flag that accepts a NAME without a value
	seen := map[string]bool{}

	for _, text := range values {
		name, value, hasValue := strings.Cut(text, ":")
		invalidName := name == "" || strings.ContainsAny(name, "=,")
		lacksValue := !hasValue && !choosesPool
		if invalidName || lacksValue {
			return nil, console.Usagef("Repeat the flag for each pool, as in --"+flag.name+" "+flag.example+".",
				"--%s %q does not have the form NAME:VALUE", flag.name, text)
		}
		if seen[name] {
			return nil, console.Usagef("Give it once, with commas between the values.",
				"--%s is given twice for pool %s", flag.name, name)
		}
		seen[name] = true

		i := slices.IndexFunc(pools, func(o poolOptions) bool { return o.name == name })
		if i < 0 {
			i = len(pools)
			pools = append(pools, poolOptions{name: name, chosen: choosesPool})
		}
		if !hasValue {
			continue
		}
		if err := flag.parse(&pools[i], "--"+flag.name+" "+name, value); err != nil {
			return nil, err
		}
	}
	return pools, nil
}

func parseStartsWithin(o *poolOptions, flag, text string) error {
	d, err := console.ParseDuration(text)
	if err != nil {
		return console.Usagef("Use a duration like 90s or 10m.", "%s: %q is not a duration", flag, text)
	}
	o.startsWithin = &metav1.Duration{Duration: d}
	return nil
}

// parseTaints splits a list of taints. Empty text yields an empty slice.
func parseTaints(text string) []string {
	taints := append([]string{}, strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })...)
	slices.Sort(taints)
	return slices.Compact(taints)
}
