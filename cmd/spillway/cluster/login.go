package cluster

import (
	"net/http"
	"strings"

	"github.com/spf13/pflag"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // the auth providers that kubectl has
	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// Identity is a user to impersonate. The zero value disables impersonation. It is comparable, like KubeconfigRef.
type Identity struct {
	user   string
	groups groupList
}

func (i *Identity) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&i.user, "as", "", "user to impersonate, in every cluster")
	flags.Var(&i.groups, "as-group", "group to impersonate; can be repeated")
}

func (i Identity) flags() (flags []string) {
	if i.user != "" {
		flags = append(flags, "--as", shellQuote(i.user))
	}
	for _, group := range i.groups.list() {
		flags = append(flags, "--as-group", shellQuote(group))
	}
	return flags
}

func (i Identity) authInfo() clientcmdapi.AuthInfo {
	return clientcmdapi.AuthInfo{Impersonate: i.user, ImpersonateGroups: i.groups.list()}
}

// groupList holds the groups to impersonate, one on each line. It is a string so that Identity stays comparable. The
// separator is safe, because groups are sent in HTTP headers, which cannot contain a line break.
type groupList string

func (g groupList) list() []string {
	return strings.FieldsFunc(string(g), func(r rune) bool { return r == '\n' })
}

// String implements pflag.Value.
func (g *groupList) String() string { return strings.Join(g.list(), ",") }

// Type implements pflag.Value.
func (g *groupList) Type() string { return "stringArray" }

// Set implements pflag.Value.
func (g *groupList) Set(group string) error {
	*g += groupList(group + "\n")
	return nil
}

// Login gets the credential of ref's user from an exec plugin or an auth provider, without a timeout, because a login
// may wait for a browser. client-go caches the credential for the process, so that no later request waits for it. Login
// sends nothing to the API server, and leaves it to the first request to report an error.
func Login(ref KubeconfigRef) {
	c, err := Open(ref, "cluster")
	if err != nil || (c.Config.ExecProvider == nil && c.Config.AuthProvider == nil) {
		return
	}

	transport, err := rest.HTTPWrappersForConfig(c.Config, noServer{})
	if err != nil {
		return
	}
	if request, err := http.NewRequest(http.MethodGet, c.Server, nil); err == nil {
		_, _ = transport.RoundTrip(request)
	}
}

// noServer is an http.RoundTripper that answers every request by itself.
type noServer struct{}

// RoundTrip implements http.RoundTripper.
func (noServer) RoundTrip(request *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody, Request: request}, nil
}
