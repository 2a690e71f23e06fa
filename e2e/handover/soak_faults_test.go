//go:build linux

package handover

import (
	"context"
	"errors"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// outage is how long a cordon or a cut lasts.
const outage = 10 * time.Second

// disturbance is a user's operation or a fault. It runs beside the test's goroutine, so it must not call Fatal.
type disturbance struct {
	name string
	run  func() error
}

// disturbances returns what can happen during a move.
func (u *user) disturbances(m move) []disturbance {
	all := []disturbance{
		{"delete the database's pod", func() error { return u.deletePods("db") }},
		{"delete the web server's pods", func() error { return u.deletePods("web") }},
		u.fault("cordon the cloud", u.cordon),
		u.fault("cut the link to the cloud's API server", u.cutLink),
		u.fault("cut the tunnel", func() error { return u.CutTunnel(u.Context(), outage) }),
	}

	for _, cluster := range []string{home, cloud} {
		all = append(all,
			u.fault("kill the controller of "+cluster, func() error { return u.kill(cluster, "=controller") }),
			u.fault("kill the agents of "+cluster, func() error { return u.kill(cluster, " in (node,gateway)") }))
	}

	if m.to <= migrated { // a handover stops if home's workloads are scaled
		all = append(all, disturbance{"scale the web server", func() error { return u.scale(4) }})
	}
	return all
}

// fault returns a disturbance that affects all users.
func (u *user) fault(name string, run func() error) disturbance {
	return disturbance{name, func() error {
		u.faults.Lock()
		defer u.faults.Unlock()

		u.record("fault: %s", name)
		return run()
	}}
}

func (u *user) scale(replicas int) error {
	_, err := u.tryKubectl(u.owner(), fmt.Sprint("scale deployment/web --replicas ", replicas))
	return err
}

// deletePods deletes the pods of a workload at home, and the native ones.
func (u *user) deletePods(app string) (err error) {
	for _, cluster := range []string{home, cloud} {
		pods := u.Kube(cluster).CoreV1().Pods(u.namespace)
		err = errors.Join(err, pods.DeleteCollection(u.Context(), metav1.DeleteOptions{}, metav1.ListOptions{LabelSelector: "app=" + app}))
	}
	return err
}

func (u *user) cordon() error {
	err := u.cli("cordon " + cloud)
	<-time.After(outage)
	return errors.Join(err, u.cli("uncordon "+cloud))
}

func (u *user) cutLink() error {
	link := u.Lab.Cluster(cloud).Link()
	err := link.Cut(lab.Blackhole)
	<-time.After(outage)
	return errors.Join(err, link.Restore())
}

// kill kills the containers of some of Spillway's components, which the kubelet restarts. It waits for one that runs,
// because the previous fault may have been the same.
func (u *user) kill(cluster, components string) error {
	selector := metav1.ListOptions{LabelSelector: "app.kubernetes.io/component" + components}
	return framework.PollUntil(u.Context(), timeout, func(ctx context.Context) error {
		pods, err := u.Kube(cluster).CoreV1().Pods(metav1.NamespaceAll).List(ctx, selector)
		if err != nil {
			return err
		}

		err = fmt.Errorf("no container of %s runs in %s", selector.LabelSelector, cluster)
		for _, pod := range pods.Items {
			if u.Lab.RealNodes().KillContainer(ctx, &pod) == nil {
				err = nil
			}
		}
		return err
	})
}
