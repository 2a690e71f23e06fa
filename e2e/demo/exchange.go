//go:build linux

package main

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// prices is an application of the cloud that home calls, customer the pod that does.
const prices, customer = "prices", "customer"

// pricesManifest is the application and its Service; image and pull policy are filled in.
const pricesManifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: prices, namespace: shop}
spec:
  selector: {matchLabels: {app: prices}}
  template:
    metadata: {labels: {app: prices}}
    spec:
      containers:
      - name: prices
        image: %s
        imagePullPolicy: %s
        args: [serve]
        readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: prices, namespace: shop}
spec:
  selector: {app: prices}
  ports: [{port: 80, targetPort: 8080}]
`

// exchange has a pod at home call an application that belongs to the cloud.
func (d *demo) exchange(ctx context.Context) error {
	d.show.heading("Call a Service of the cloud",
		"The cloud has an application of its own, and exports its Service. Pods at home call it by the name that all clusters have for it.\n"+
			"No pod has to leave its cluster for this.")
	image, pull := d.appImage()
	if err := d.do(ctx, "kubectl", "--context", cloud, "create", "namespace", namespace); err != nil {
		return err
	}
	if err := d.doWith(ctx, fmt.Sprintf(pricesManifest, image, pull), "kubectl", "--context", cloud, "apply", "-f", "-"); err != nil {
		return err
	}
	for _, words := range [][]string{
		{"spillway", "peer", "--context", home, "--remote-context", cloud, "--services", namespace},
		{"spillway", "export", prices, "-n", namespace, "--context", cloud},
		{"kubectl", "--context", cloud, "-n", namespace, "rollout", "status", "deployment/" + prices, "--timeout=1m"},
	} {
		if err := d.do(ctx, words...); err != nil {
			return err
		}
	}
	url := "http://" + prices + "." + namespace + ".svc.clusterset.local/hostname"
	err := d.do(ctx, "kubectl", "--context", home, "-n", namespace, "run", customer, "--image="+image, "--image-pull-policy="+pull, "--restart=OnFailure", "--", "get", url)
	if err != nil {
		return err
	}
	err = d.until(ctx, func(ctx context.Context) (bool, error) {
		pod, err := d.clusters[home].kube.CoreV1().Pods(namespace).Get(ctx, customer, metav1.GetOptions{})
		return err == nil && pod.Status.Phase == corev1.PodSucceeded, err
	})
	if err != nil {
		return fmt.Errorf("no answer from %s: %w", url, err)
	}
	for _, words := range [][]string{
		{"kubectl", "--context", home, "-n", namespace, "logs", customer},
		{"spillway", "status", "services", "--context", home},
		{"kubectl", "--context", home, "-n", namespace, "delete", "pod", customer},
		{"kubectl", "--context", cloud, "delete", "namespace", namespace},
	} {
		if err := d.do(ctx, words...); err != nil {
			return err
		}
	}
	d.show.ok("a pod of the cloud has answered one at home")
	return nil
}
