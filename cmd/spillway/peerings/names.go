package peerings

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Finalizers of the controllers, one per role.
const (
	FinalizerPrefix   = v1alpha1.GroupName + "/"
	FinalizerConsumer = FinalizerPrefix + "consumer"
	FinalizerProvider = FinalizerPrefix + "provider"
)

const (
	// Home is the name of the local cluster on the command line and in a Migration's status.to.
	Home = "home"

	// A Peering has both a share and a borrow part if the cluster is provider and consumer of the same peer. Each part
	// has its own field manager, so that applying one never removes the other.
	ManagerShare  = "spillway-cli-share"
	ManagerBorrow = "spillway-cli-borrow"
)

// MaxNameLength is the maximum length of a Peering's name. The API server enforces it too.
const MaxNameLength = 40

// invalidLabelChars matches runs of non-alphanumeric characters. It is compiled per call, which happens twice per
// command.
const invalidLabelChars = `[^a-z0-9]+`

// NameFromContext derives a DNS label of at most MaxNameLength characters from the name of a kubeconfig context. A
// longer name keeps its end, where cloud providers put the cluster name, and gets a hash of the whole. The result is
// empty if context has no usable characters.
func NameFromContext(context string) string {
	label := strings.Trim(regexp.MustCompile(invalidLabelChars).ReplaceAllString(strings.ToLower(context), "-"), "-")
	if len(label) <= MaxNameLength {
		return label
	}
	sum := sha256.Sum256([]byte(context))
	hash := hex.EncodeToString(sum[:4])
	tail := label[len(label)-(MaxNameLength-len(hash)-1):]
	return strings.Trim(tail, "-") + "-" + hash
}

// ParseName returns the Peering name in an argument of the form NAME, peering/NAME or peerings/NAME.
func ParseName(arg string) string {
	return strings.TrimPrefix(strings.TrimPrefix(arg, "peerings/"), "peering/")
}

// CheckName validates a Peering name that was given with flag.
func CheckName(flag, name string) error {
	if name == "" {
		return console.Usagef(fmt.Sprintf("Set one with %s.", flag), "cannot derive a valid name from the context's name")
	}
	if len(name) > MaxNameLength || len(validation.IsDNS1123Label(name)) > 0 {
		return console.Usagef(fmt.Sprintf("Use at most %d lower-case letters, digits and hyphens, with a letter or digit at both ends.", MaxNameLength),
			"%s %q is not a valid Peering name", flag, name)
	}
	return nil
}

// isLoopback reports whether the host of the server URL is a loopback address.
func isLoopback(server string) bool {
	parsed, err := url.Parse(server)
	if err != nil {
		return false
	}
	host := parsed.Hostname()
	return host == "localhost" || strings.HasPrefix(host, "127.") || host == "::1"
}
