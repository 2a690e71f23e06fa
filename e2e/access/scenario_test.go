//go:build linux

package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// scenario is a test of one consumer and the provider.
//
// Helpers named checkX test a condition once and return an error if it does not hold. Helpers named awaitX poll until
// it holds, and helpers named expectX fail the test if it does not.
type scenario struct {
	*testing.T
	*fixture
	ctx      context.Context // the test's context, but not canceled during cleanup
	consumer *cluster
	tenant   string        // the name of the provider's Peering
	timeout  time.Duration // of eventually
}

// newScenarios returns a scenario for each consumer. The test's cleanup checks that no secret has leaked.
func newScenarios(t *testing.T) (home, other *scenario) {
	t.Helper()
	f := shared.Get(t)
	t.Cleanup(func() {
		if err := f.leaks.check(f.clusters()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for _, c := range f.clusters() {
				t.Logf("tail of %s:\n%s", c.spillwayd.Log(), c.logTail(40))
			}
		}
	})

	ctx := context.WithoutCancel(t.Context())
	return &scenario{t, f, ctx, f.home, f.home.Name(), timeout}, &scenario{t, f, ctx, f.other, f.other.Name(), timeout}
}

// run runs a subtest, and reports whether it has passed.
func (s *scenario) run(name string, test func(*scenario)) bool {
	return s.Run(name, func(t *testing.T) { test(s.withT(t)) })
}

// step runs a subtest that later ones depend on.
func (s *scenario) step(name string, test func(*scenario)) {
	if !s.run(name, test) {
		s.FailNow()
	}
}

func (s *scenario) withT(t *testing.T) *scenario {
	copied := *s
	copied.T = t
	return &copied
}

func (s *scenario) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scenario) eventually(description string, condition func(context.Context) error) {
	s.Helper()
	framework.Eventually(s, s.timeout, description, condition)
}

// cliResult is the result of one run of the CLI.
type cliResult struct {
	err            error
	stdout, stderr string
}

func (r cliResult) String() string { return fmt.Sprintf("%v\n%s%s", r.err, r.stdout, r.stderr) }

// spillway runs the CLI with access to one cluster.
func (s *scenario) spillway(c *cluster, stdin string, args ...string) cliResult {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(s.ctx, filepath.Join(s.binDir, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+c.kubeconfig)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	err := cmd.Run()
	command := "spillway " + args[0]
	s.leaks.addText("the arguments of "+command, []byte(strings.Join(args, " ")))
	s.leaks.addText("the stderr of "+command, stderr.Bytes())
	if args[0] != "invite" && !strings.Contains(strings.Join(args, " "), "--dry-run") {
		s.leaks.addText("the stdout of "+command, stdout.Bytes())
	}
	return cliResult{err, stdout.String(), stderr.String()}
}

// succeed runs the CLI, fails the test unless it succeeds, and returns its result.
func (s *scenario) succeed(c *cluster, stdin string, args ...string) cliResult {
	s.Helper()
	r := s.spillway(c, stdin, args...)
	if r.err != nil {
		s.Fatalf("spillway %s: %s", strings.Join(args, " "), r)
	}
	return r
}

// expectFailure fails the test unless the command has failed, and its output matches one of the reasons.
func (s *scenario) expectFailure(r cliResult, reasons ...string) {
	s.Helper()
	output := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	for _, reason := range reasons {
		if r.err != nil && strings.Contains(output, reason) {
			return
		}
	}
	s.Errorf("the command has not failed with one of %q: %s", reasons, r)
}

func (s *scenario) inviteArgs(flags ...string) []string {
	return append([]string{"invite", s.tenant, "--server", s.consumer.remote.url(), "--timeout", timeout.String()}, flags...)
}

// invite returns the text of a new invitation.
func (s *scenario) invite(flags ...string) string {
	s.Helper()
	text := strings.TrimSpace(s.succeed(s.provider, "", s.inviteArgs(flags...)...).stdout)
	decoded := s.decode(text)
	if decoded.Encode() != text {
		s.Fatal("the stdout of spillway invite has more than the invitation")
	}
	s.leaks.addSecret("an invitation", text)
	s.leaks.addSecret("the token of an invitation", decoded.Token)
	return text
}

func (s *scenario) decode(text string) *invitation.Invitation {
	s.Helper()
	decoded, err := invitation.Decode([]byte(text))
	s.must(err)
	return decoded
}

// reencode returns a valid text for a changed invitation.
func (s *scenario) reencode(text string, change func(*invitation.Invitation)) string {
	s.Helper()
	decoded := s.decode(text)
	change(decoded)
	s.leaks.addSecret("a changed invitation", decoded.Encode())
	return decoded.Encode()
}

func joinArgs(flags ...string) []string {
	return append([]string{"join", "-", "--timeout", timeout.String()}, flags...)
}

func (s *scenario) tryJoin(text string) cliResult { return s.spillway(s.consumer, text, joinArgs()...) }

func (s *scenario) join(text string) {
	s.Helper()
	s.succeed(s.consumer, text, joinArgs()...)
}

func (s *scenario) identityNamespace() string { return v1alpha1.TenantNamespacePrefix + s.tenant }

func (s *scenario) consumerPeering() *v1alpha1.Peering {
	s.Helper()
	p, err := s.consumer.Peerings.Get(s.ctx, cloud, metav1.GetOptions{})
	s.must(err)
	return p
}

func (s *scenario) providerPeering() *v1alpha1.Peering {
	s.Helper()
	p, err := s.provider.Peerings.Get(s.ctx, s.tenant, metav1.GetOptions{})
	s.must(err)
	return p
}

func (s *scenario) patchPeering(c *cluster, name, patch string) {
	s.Helper()
	_, err := c.Peerings.Patch(s.ctx, name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	s.must(err)
}

// awaitPeering waits until a Peering passes check.
func (s *scenario) awaitPeering(c *cluster, name, description string, check func(*v1alpha1.Peering) bool) {
	s.Helper()
	s.eventually(fmt.Sprintf("Peering %s in %s: %s", name, c.Name(), description), func(ctx context.Context) error {
		p, err := c.Peerings.Get(ctx, name, metav1.GetOptions{})
		if err == nil && !check(p) {
			err = fmt.Errorf("its status is %s", toYAML(p.Status))
		}
		return err
	})
}

// awaitReason waits until a condition of a Peering has one of the reasons.
func (s *scenario) awaitReason(c *cluster, name, condition string, reasons ...string) {
	s.Helper()
	s.awaitPeering(c, name, fmt.Sprintf("%s has one of the reasons %v", condition, reasons), func(p *v1alpha1.Peering) bool {
		found := meta.FindStatusCondition(p.Status.Conditions, condition)
		return found != nil && slices.Contains(reasons, found.Reason)
	})
}

func isReady(p *v1alpha1.Peering) bool {
	return meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionReady)
}

// awaitAccess waits until both Peerings are Ready and name the same credential, and returns that name.
func (s *scenario) awaitAccess() (name string) {
	s.Helper()
	s.awaitPeering(s.consumer, cloud, "both sides are Ready with the same credential", func(p *v1alpha1.Peering) bool {
		remote := s.providerPeering()
		if !isReady(p) || !isReady(remote) || p.Status.Credential == nil || remote.Status.Tenant == nil {
			return false
		}
		name = p.Status.Credential.Name
		return name == remote.Status.Tenant.RenewalSecretName
	})
	return name
}

// credentialSecret returns the Secret in which the consumer's controller keeps its credentials.
func (s *scenario) credentialSecret() *corev1.Secret {
	s.Helper()
	secret, err := s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(s.ctx, v1alpha1.CredentialSecretPrefix+cloud,
		metav1.GetOptions{})
	s.must(err)
	return secret
}

// credential returns the consumer's long-lived credential.
func (s *scenario) credential() string {
	s.Helper()
	token := string(s.credentialSecret().Data[tokenKey])
	if token == "" {
		s.Fatal("the consumer has no credential")
	}
	return token
}

// as returns a client of the provider that authenticates with a token.
func (s *scenario) as(token string) kubernetes.Interface {
	config := rest.AnonymousClientConfig(s.provider.Config())
	config.BearerToken = token
	return kubernetes.NewForConfigOrDie(config)
}

// requestToken requests a one-hour token of the tenant.
func (s *scenario) requestToken(ctx context.Context, credential string) (string, error) {
	response, err := s.as(credential).CoreV1().ServiceAccounts(s.identityNamespace()).CreateToken(ctx, v1alpha1.TenantAccount,
		&authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(3600))}}, metav1.CreateOptions{})
	if err != nil {
		return "", err
	}
	return response.Status.Token, nil
}

func (s *scenario) hourToken() string {
	s.Helper()
	token, err := s.requestToken(s.ctx, s.credential())
	s.must(err)
	return token
}

// checkAuthenticated makes a request that every authenticated user may make.
func (s *scenario) checkAuthenticated(ctx context.Context, token string) error {
	_, err := s.as(token).AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	return err
}

// checkUnauthorized returns an error unless the provider responds to a token with status 401.
func (s *scenario) checkUnauthorized(ctx context.Context, token string) error {
	if err := s.checkAuthenticated(ctx, token); !apierrors.IsUnauthorized(err) {
		return errors.Join(errors.New("the status is not 401"), err)
	}
	return nil
}

func (s *scenario) awaitUnauthorized(description, token string) {
	s.Helper()
	s.eventually(description+" gets 401", func(ctx context.Context) error { return s.checkUnauthorized(ctx, token) })
}

// checkGone turns the result of a get request into an error, unless the object does not exist.
func checkGone[T metav1.Object](object T, err error) error {
	if err == nil {
		return fmt.Errorf("%T %s exists, with deletionTimestamp %v and finalizers %v", object, object.GetName(),
			object.GetDeletionTimestamp(), object.GetFinalizers())
	}
	return ignoreNotFound(err)
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// checkConsumerClean returns an error if the consumer has a Peering, or one of its Secrets.
func (s *scenario) checkConsumerClean(ctx context.Context) error {
	secrets := s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	get := metav1.GetOptions{}
	return errors.Join(checkGone(s.consumer.Peerings.Get(ctx, cloud, get)), checkGone(secrets.Get(ctx, "peering-"+cloud, get)),
		checkGone(secrets.Get(ctx, v1alpha1.CredentialSecretPrefix+cloud, get)))
}

// removePeerings deletes the Peerings of the scenarios in both clusters, and waits until they are gone with the
// consumers' Secrets and the tenants' identity namespaces.
func removePeerings(scenarios ...*scenario) {
	for _, s := range scenarios {
		s.must(ignoreNotFound(s.consumer.Peerings.Delete(s.ctx, cloud, metav1.DeleteOptions{})))
		s.must(ignoreNotFound(s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Delete(s.ctx, "peering-"+cloud, metav1.DeleteOptions{})))
	}

	for _, s := range scenarios {
		s.eventually("the consumer's Peering and Secrets are gone", s.checkConsumerClean)
		s.must(ignoreNotFound(s.provider.Peerings.Delete(s.ctx, s.tenant, metav1.DeleteOptions{})))
	}

	for _, s := range scenarios {
		s.eventually("the provider's Peering and the identity namespace are gone", func(ctx context.Context) error {
			return errors.Join(checkGone(s.provider.Peerings.Get(ctx, s.tenant, metav1.GetOptions{})),
				checkGone(s.provider.Kube.CoreV1().Namespaces().Get(ctx, s.identityNamespace(), metav1.GetOptions{})))
		})
	}
}

func toYAML(value any) string {
	text, err := yaml.Marshal(value)
	if err != nil {
		return err.Error()
	}
	return string(text)
}
