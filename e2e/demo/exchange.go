//go:build linux

package main

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// prices is the application that cloud exports, and customer is the pod in home that calls it.
const (
	prices   = "prices"
	customer = "customer"
)

// pricesManifest is a format string for the application and its Service. Arguments: image, pull policy.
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

// exportService exports a Service from cloud and calls it from a pod in home.
func (d *demo) exportService(ctx context.Context) error {
	d.out.heading("Call a Service of the cloud",
		"The cloud has an application of its own, and exports its Service. Pods at home call it by the name that all clusters have for it.\n"+
			"No pod has to leave its cluster for this.")
	image, pull := d.appImage()
	if err := d.runCommand(ctx, "kubectl", "--context", cloud, "create", "namespace", namespace); err != nil {
		return err
	}
	if err := d.runCommandWithInput(ctx, fmt.Sprintf(pricesManifest, image, pull), "kubectl", "--context", cloud,
		"apply", "-f", "-"); err != nil {
		return err
	}

	for _, argv := range [][]string{
		{"spillway", "peer", "--context", home, "--remote-context", cloud, "--services", namespace},
		{"spillway", "export", prices, "-n", namespace, "--context", cloud},
		{"kubectl", "--context", cloud, "-n", namespace, "rollout", "status", "deployment/" + prices, "--timeout=1m"},
	} {
		if err := d.runCommand(ctx, argv...); err != nil {
			return err
		}
	}

	url := "http://" + prices + "." + namespace + ".svc.clusterset.local/hostname"
	err := d.runCommand(ctx, "kubectl", "--context", home, "-n", namespace, "run", customer, "--image="+image,
		"--image-pull-policy="+pull, "--restart=OnFailure", "--", "get", url)
	if err != nil {
		return err
	}

	err = d.poll(ctx, func(ctx context.Context) (bool, error) {
		pod, err := d.clusters[home].kube.CoreV1().Pods(namespace).Get(ctx, customer, metav1.GetOptions{})
		return err == nil && pod.Status.Phase == corev1.PodSucceeded, err
	})
	if err != nil {
		return fmt.Errorf("no answer from %s: %w", url, err)
	}

	for _, argv := range [][]string{
		{"kubectl", "--context", home, "-n", namespace, "logs", customer},
		{"spillway", "status", "services", "--context", home},
		{"kubectl", "--context", home, "-n", namespace, "delete", "pod", customer},
		{"kubectl", "--context", cloud, "delete", "namespace", namespace, "--wait=false"},
	} {
		if err := d.runCommand(ctx, argv...); err != nil {
			return err
		}
	}

	d.out.ok("a pod of the cloud has answered one at home")
	return nil
}
