package migrate

import (
	"encoding/json"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// maxStorageClasses is a limit of a Migration that the API server also enforces.
	maxStorageClasses = 32

	storageClassUsage = "Use --storage-class FROM=TO for each class, or --storage-class TO for all."
)

// volumeFlags holds the flags that move PVCs.
type volumeFlags struct {
	enabled        bool
	storageClasses []string
	targetSizes    []string
	transfer       transferFlags
}

func (v *volumeFlags) addFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&v.enabled, "volumes", false, "move the PVCs with their data; each pod is stopped for the final copy")
	flags.StringArrayVar(&v.storageClasses, "storage-class", nil,
		"StorageClass of the new volumes, as `FROM=TO` (repeatable), or as TO for all PVCs (default: the peer's default class; "+
			"at home the PVC's own)")
	flags.StringArrayVar(&v.targetSizes, "target-size", nil,
		"minimum size of the new volumes, as `PVC=SIZE` (repeatable; * matches any text), or as SIZE for all (default: the source's)")
	v.transfer.addFlags(flags, false)
}

// spec validates the flags and returns spec.volumes, or nil without --volumes. otherClasses is the target for the
// classes that have no entry in it; it may be empty.
func (v volumeFlags) spec(flags *pflag.FlagSet) (spec *v1alpha1.MigrationVolumes, otherClasses string, err error) {
	if err := v.transfer.parse(flags); err != nil {
		return nil, "", err
	}

	if !v.enabled {
		for _, flag := range []string{"storage-class", "target-size", v.transfer.given} {
			if flags.Changed(flag) {
				return nil, "", console.Usagef("Add --volumes to move the PVCs with their data.", "--%s requires --volumes", flag)
			}
		}
		return nil, "", nil
	}

	spec = &v1alpha1.MigrationVolumes{}
	fields, _ := json.Marshal(v.transfer.fields) // plain data
	if err := json.Unmarshal(fields, spec); err != nil {
		return nil, "", err
	}
	if spec.TargetSizes, err = parseTargetSizes(v.targetSizes); err != nil {
		return nil, "", err
	}

	spec.StorageClasses, otherClasses, err = parseStorageClasses(v.storageClasses)
	return spec, otherClasses, err
}

// parseTargetSizes parses values of the form PVC=SIZE or SIZE.
func parseTargetSizes(values []string) (sizes map[string]resource.Quantity, _ error) {
	if len(values) > maxStorageClasses {
		return nil, console.Usagef("Use * in the names.", "%d target sizes exceed the limit of %d", len(values), maxStorageClasses)
	}

	for _, value := range values {
		pattern, text, isPair := strings.Cut(value, "=")
		if !isPair {
			pattern = "*"
			text = value
		}

		size, err := resource.ParseQuantity(text)
		if err != nil || size.CmpInt64(1<<20) < 0 || len(validation.IsDNS1123Subdomain(strings.ReplaceAll(pattern, "*", "x"))) > 0 {
			return nil, console.Usagef("Use a size like 20Gi, or a PVC and a size like 'data-db-*=20Gi'.", "--target-size %q is not valid", value)
		}
		if sizes == nil {
			sizes = map[string]resource.Quantity{}
		}
		sizes[pattern] = size
	}

	return sizes, nil
}

// parseStorageClasses parses values of the form FROM=TO, and at most one of the form TO.
func parseStorageClasses(values []string) (mapping map[string]string, otherClasses string, err error) {
	mapping = map[string]string{}
	for _, value := range values {
		from, to, isPair := strings.Cut(value, "=")
		switch {
		case len(validation.IsDNS1123Subdomain(from)) > 0 || (isPair && len(validation.IsDNS1123Subdomain(to)) > 0):
			return nil, "", console.Usagef(storageClassUsage, "--storage-class %q has an invalid StorageClass name", value)
		case !isPair && otherClasses != "":
			return nil, "", console.Usagef(storageClassUsage, "--storage-class gives both %s and %s for all PVCs", otherClasses, value)
		case !isPair:
			otherClasses = value
		case mapping[from] != "":
			return nil, "", console.Usagef("Name each once.", "--storage-class maps %s twice", from)
		default:
			mapping[from] = to
		}
	}

	if len(mapping) > maxStorageClasses {
		return nil, "", console.Usagef("Move the workloads in several Migrations.",
			"%d StorageClasses exceed the limit of %d per Migration", len(mapping), maxStorageClasses)
	}
	return mapping, otherClasses, nil
}
