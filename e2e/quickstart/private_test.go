//go:build linux

package quickstart

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// A user who omits the guides' load balancer and ports is told so, and the printed command helps.
func TestPrivateClusters_FollowTheAdvice(t *testing.T) {
	const (
		peer   = "spillway peer --remote-context cloud"
		doctor = "spillway doctor cloud --remote-context cloud"
		holder = "kubectl --context cloud -n spillway-system get endpointslice spillway-gateway-0 -o jsonpath='{.endpoints[0].nodeName}'"
	)

	framework.SkipUnlessRealNodes(t)
	reserveLab(t, "private")
	sh := newShell(t)
	sh.mustRun(`make build
export PATH=$PWD/bin:$PATH KUBECONFIG=` + lab.Dir("private") + `/kubeconfig
lab up --name private --cloud --karpenter= --storage=false
spillway install --context home
spillway install --context cloud -f charts/spillway/examples/eks.yaml`)

	out, err := sh.run(peer + " --timeout 40s")
	command := regexp.MustCompile("(?s)Still waiting: neither cluster reaches.*only private addresses.*`(spillway upgrade [^`]*)`").FindStringSubmatch(out)
	if err == nil || command == nil {
		t.Fatalf("without a load balancer, peer must fail and print a command; got %v:\n%s", err, out)
	}

	sh.mustRun(command[1])
	if out, err := sh.run(doctor); err == nil {
		t.Errorf("doctor passes although UDP is closed between the nodes:\n%s", out)
	}

	sh.mustRun("lab allow --lab private cloud udp/5380 udp/7947 udp/51840\n" + peer)
	sh.eventually("the path works", doctor)

	failOver := func() {
		old := sh.mustRun(holder)
		sh.mustRun("kubectl --context cloud -n spillway-node delete pod --field-selector spec.nodeName=" + old)
		sh.eventually("the path works after a failover", fmt.Sprintf("test \"$(%s)\" != %s\n%s", holder, old, doctor))
	}
	failOver()

	sh.mustRun("spillway upgrade --context cloud -f charts/spillway/examples/aks-load-balancer.yaml")
	failOver() // the tunnel's existing flow would not notice the new policy
	sh.eventually("pods connect with externalTrafficPolicy Local", doctor+" --pods")
}

func (s *shell) mustRun(script string) string {
	s.t.Helper()
	out, err := s.run(script)
	s.t.Logf("%s\n%s", script, out)
	if err != nil {
		s.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

func (s *shell) eventually(description, script string) {
	s.t.Helper()
	took := framework.Eventually(s.t, 2*time.Minute, description, func(context.Context) error {
		if out, err := s.run(script); err != nil {
			return fmt.Errorf("%w:\n%s", err, out)
		}
		return nil
	})
	s.t.Logf("%s: after %s", description, took)
}
