package kubelet

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"go.uber.org/zap"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
)

// Access authenticates and authorizes callers of a node's kubelet API. virtual-kubelet's nodeutil.Auth implements it
// too. It must be safe for concurrent use.
type Access interface {
	authenticator.Request
	authorizer.RequestAttributesGetter
	authorizer.UnconditionalAuthorizer
}

// AuthConfig configures an Auth.
type AuthConfig struct {
	// Client sends TokenReviews and SubjectAccessReviews to this cluster.
	Client kubernetes.Interface
	// ClientCA verifies client certificates, such as those of API servers. Its content may change. If it is nil, client
	// certificates are ignored.
	ClientCA dynamiccertificates.CAContentProvider
}

// Auth authenticates and authorizes the callers of all kubelet APIs of this process, which share its caches. It is safe
// for concurrent use.
type Auth struct{ reviews httpauth.DelegatedAuth }

// NewAuth returns an Auth that behaves like a kubelet with --anonymous-auth=false, webhook authentication and webhook
// authorization.
func NewAuth(config AuthConfig) (*Auth, error) {
	reviews, err := httpauth.NewDelegatedAuth(config.Client, config.ClientCA)
	if err != nil {
		return nil, fmt.Errorf("set up kubelet API authentication: %w", err)
	}
	return &Auth{reviews}, nil
}

// Node returns the Access for one node.
func (a *Auth) Node(name string) Access {
	return nodeAccess{Request: a.reviews.Request, authorizer: a.reviews.Authorizer, node: name}
}

// nodeAccess checks permissions on one Node, as k8s.io/kubernetes/pkg/kubelet/server/auth.go does since KEP-2862.
type nodeAccess struct {
	authenticator.Request
	authorizer authorizer.Authorizer
	node       string
}

// GetRequestAttributes returns the attributes of the narrowest permission that allows the request.
func (a nodeAccess) GetRequestAttributes(u user.Info, r *http.Request) authorizer.Attributes {
	return authorizer.AttributesRecord{
		User: u, Verb: apiVerb(r.Method), APIVersion: "v1", Resource: "nodes", Subresource: subresources(r.URL.Path)[0],
		Name: a.node, ResourceRequest: true, Path: r.URL.Path,
	}
}

// Authorize checks the given permission, and falls back to broader ones.
func (a nodeAccess) Authorize(ctx context.Context, attributes authorizer.Attributes) (authorizer.Decision, string, error) {
	decision, reason, err := a.authorizer.Authorize(ctx, attributes)
	for _, broader := range subresources(attributes.GetPath())[1:] {
		if err != nil || decision == authorizer.DecisionAllow {
			break
		}
		decision, reason, err = a.authorizer.Authorize(ctx, authorizer.AttributesRecord{
			User: attributes.GetUser(), Verb: attributes.GetVerb(), APIVersion: attributes.GetAPIVersion(),
			Resource: attributes.GetResource(), Subresource: broader, Name: attributes.GetName(),
			ResourceRequest: true, Path: attributes.GetPath(),
		})
	}

	return decision, reason, err
}

// apiVerb maps an HTTP method to an API verb. An exec over WebSocket is a GET, and so maps to get (Kubernetes 1.36).
func apiVerb(method string) string {
	switch method {
	case http.MethodPost:
		return "create"
	case http.MethodGet:
		return "get"
	case http.MethodPut:
		return "update"
	case http.MethodPatch:
		return "patch"
	case http.MethodDelete:
		return "delete"
	}

	return ""
}

// subresources returns the node subresources that grant access to a path, narrowest first. Any one of them suffices.
func subresources(path string) []string {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch first {
	case "pods", "runningpods":
		return []string{"pods", "proxy"}
	case "healthz", "configz":
		return []string{first, "proxy"}
	case "stats", "metrics", "checkpoint", "statusz":
		return []string{first}
	case "logs": // the node's own logs
		return []string{"log"}
	case "flagz":
		return []string{"configz"}
	}

	return []string{"proxy"}
}

// withAuth passes only authenticated and authorized requests to next.
func withAuth(access Access, log *zap.Logger, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, ok, err := access.AuthenticateRequest(r)
		if err != nil || !ok {
			log.Debug("cannot authenticate caller", zap.String("path", r.URL.Path), zap.Error(err))
			http.Error(w, "Unauthorized", http.StatusUnauthorized)
			return
		}

		attributes := access.GetRequestAttributes(caller.User, r)
		decision, _, err := access.Authorize(r.Context(), attributes)
		if err != nil {
			log.Warn("cannot authorize caller", zap.String("user", caller.User.GetName()), zap.Error(err))
			http.Error(w, fmt.Sprintf("Authorization error (user=%s, verb=%s, resource=%s, subresource=%s)", caller.User.GetName(),
				attributes.GetVerb(), attributes.GetResource(), attributes.GetSubresource()), http.StatusInternalServerError)
			return
		}

		if decision != authorizer.DecisionAllow {
			http.Error(w, fmt.Sprintf("Forbidden (user=%s, verb=%s, resource=%s, subresource(s)=%v)", caller.User.GetName(),
				attributes.GetVerb(), attributes.GetResource(), subresources(r.URL.Path)), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
